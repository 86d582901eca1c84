"""The parts of `acta.testing`."""
