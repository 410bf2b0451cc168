"""The members, messages and acknowledgements of encrypted channels."""
