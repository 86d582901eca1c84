"""Concurrent enqueues that share a request."""
