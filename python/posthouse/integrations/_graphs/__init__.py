"""The parts of ``integrations.langgraph`` that connect graphs and skills."""
