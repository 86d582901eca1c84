"""Enqueues in an application's own transaction."""
