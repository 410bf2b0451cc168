"""The parts that all adapters share: skills and channels as a model's tools, and an agent as a skill."""
