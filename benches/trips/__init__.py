"""The parts of `round_trips.py`. Add a new route to `reads` or `writes`."""
