"""Rehearses an upgrade with the binaries and clients of two releases. `./test upgrade` builds them and runs this."""
