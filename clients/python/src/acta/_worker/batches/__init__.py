"""Handlers that take several jobs at once."""
