"""Steps, durable waits and children."""
