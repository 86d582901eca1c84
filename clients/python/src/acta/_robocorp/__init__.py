"""The parts of `acta.robocorp`."""
