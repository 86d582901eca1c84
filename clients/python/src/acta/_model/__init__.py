"""Values and errors, and their JSON forms."""
