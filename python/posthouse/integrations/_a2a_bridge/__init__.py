"""The two ends of ``integrations.a2a_skill``."""
