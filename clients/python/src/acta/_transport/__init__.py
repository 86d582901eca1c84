"""Connections to the server, and the retries of requests."""
