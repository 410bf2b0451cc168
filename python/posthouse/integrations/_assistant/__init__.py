"""The parts of ``integrations.mcp`` that give an assistant the skills of the catalogue."""
