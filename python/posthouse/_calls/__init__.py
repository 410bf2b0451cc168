"""Calls of skills, and the workers that serve them."""
