"""The `acta-worker` command."""

from .command import main

__all__ = ["main"]
