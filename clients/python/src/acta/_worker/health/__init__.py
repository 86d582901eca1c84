"""A worker's health probe."""
