"""Workflows under the same faults. They have their own queues, clients and events, because their jobs can be cancelled
and restarted, which the other checks rule out.
"""
