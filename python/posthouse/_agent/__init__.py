"""An open agent: its settings, its identity, its connection and its requests to the core."""
