"""The client and queue objects that applications create."""
