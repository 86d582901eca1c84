"""Middleware and tracing around enqueues and handlers."""
