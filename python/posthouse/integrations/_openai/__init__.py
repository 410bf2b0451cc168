"""The parts of ``integrations.openai_agents``."""
