"""The whole-system test: real processes under faults, judged by the clients' history and the final ledger.

Start with `scenario`. To cover a feature, use it in `workload` or `actors`, state its guarantee in `checks`, and
break that guarantee in `corruptions`. Workflows have the same parts in `flows`, and attachments in `files`.
`failover` makes the run on a replicated database, and `crowd` on a distant one, beside many queues and bulk actions.

ACTA_SEED repeats the workload and the fault plan, but not the timing, so a failure names the folder with its history,
ledger and logs. ACTA_LONG=1 runs more rounds of faults, and the crowd at its full size.
"""
