"""Attachments and remote workers under the same faults. Their jobs are also subject to the general checks.

The robots are `job.sh`, run by `orchestrator worker --server` with only the right to consume from one queue.
"""
