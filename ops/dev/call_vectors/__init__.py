"""The parts of gen_call_vectors.py. They follow docs/specification, and share no code with the product."""
