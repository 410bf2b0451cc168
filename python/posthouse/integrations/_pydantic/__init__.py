"""The parts of ``integrations.pydantic_ai``."""
