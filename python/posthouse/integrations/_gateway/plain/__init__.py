"""Calls and jobs over plain HTTP, and their OpenAPI document."""
