"""The parts of ``integrations.crewai`` that connect crews and skills."""
