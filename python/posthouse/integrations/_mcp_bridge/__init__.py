"""The two ends of ``integrations.mcp_skill``."""
