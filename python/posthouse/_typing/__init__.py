"""Turns annotations into JSON Schemas, and converts between JSON and typed values."""
