"""New items and their options."""
