"""Rehearses an upgrade with the binaries of two releases. `./test upgrade` builds them and runs this."""
