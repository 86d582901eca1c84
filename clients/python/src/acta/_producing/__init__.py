"""What applications ask of the server, whether they block or await."""
