"""The scenario without faults, on a database across a network, beside many waiting queues and large bulk actions."""
