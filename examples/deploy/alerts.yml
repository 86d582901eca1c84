# Prometheus alert rules for a scrape job named "orchestrator". Scrape /metrics with the token from
# `orchestrator tokens create prometheus --grant metrics`. Adjust the thresholds to your workload.
groups:
  - name: acta
    rules:
      - alert: ActaDown
        expr: up{job="orchestrator"} == 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} is down or cannot read the ledger"

      - alert: ActaLedgerTakesNoWrites
        expr: acta_ledger_writable == 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} cannot write to the ledger; check the disk and run orchestrator doctor"

      - alert: ActaQueueIsBehind
        expr: >
          max by (queue) (acta_oldest_eligible_age_seconds) > 900
          unless on (queue) acta_queue_paused == 1
        for: 5m
        annotations:
          summary: "A job in {{ $labels.queue }} has waited over 15 minutes; run orchestrator jobs explain"

      - alert: ActaFailureRate
        expr: >
          max by (queue) (acta_recent_attempts{outcome="failed"})
            >= 0.1 * sum by (queue) (max by (queue, outcome) (acta_recent_attempts{outcome=~"failed|succeeded"}))
          and max by (queue) (acta_recent_attempts{outcome="failed"}) >= 5
          and max by (queue) (acta_open_failures) >= 5
        for: 1m
        annotations:
          summary: "A tenth or more of the recent jobs in {{ $labels.queue }} failed; run orchestrator jobs failures"

      - alert: ActaRetryStorm
        expr: >
          max by (queue) (acta_recent_attempts{outcome="retried"})
            >= 0.5 * sum by (queue) (max by (queue, outcome) (acta_recent_attempts))
          and max by (queue) (acta_recent_attempts{outcome="retried"}) >= 10
          and max by (queue) (acta_jobs{state!~"succeeded|failed|cancelled"}) > 0
        for: 1m
        annotations:
          summary: "Half or more of the recent attempts in {{ $labels.queue }} were retried; run orchestrator jobs failures"

      - alert: ActaBreakerIsOpen
        expr: max by (queue) (acta_suspensions{kind!="paused-robot"}) > 0
        for: 2m
        annotations:
          summary: "A robot or job name is suspended in {{ $labels.queue }}; run orchestrator alerts"

      - alert: ActaHandlersAreStuck
        expr: max by (queue) (acta_stuck_handlers) > 0
        for: 2m
        annotations:
          summary: "Handlers in {{ $labels.queue }} did not stop after a timeout or a lost claim; restart their worker"

      - alert: ActaScheduleFailed
        expr: max by (schedule) (acta_schedule_failed) == 1
        annotations:
          summary: "The latest job of the schedule {{ $labels.schedule }} failed"

      - alert: ActaScheduleIsOverdue
        expr: min by (schedule) (acta_schedule_overdue) == 1
        for: 2m
        annotations:
          summary: "No scheduler is firing {{ $labels.schedule }}; start a server that declares it, or remove it"

      - alert: ActaLedgerErrors
        expr: sum by (instance) (rate(acta_call_failures_total[5m])) > 0.1
        for: 10m
        annotations:
          summary: "Ledger calls keep failing on {{ $labels.instance }}"

      - alert: ActaQueueFileIsUnreadable
        expr: max(acta_unreadable_queues) > 0
        for: 2m
        annotations:
          summary: "A queue file does not parse; run orchestrator doctor"

      - alert: ActaOutboxIsStalled
        expr: max by (outbox) (acta_outbox_lag_seconds) > 60 or max by (outbox) (acta_outbox_up) == 0
        for: 5m
        annotations:
          summary: "The outbox {{ $labels.outbox }} is not being delivered"

      - alert: ActaOutboxHasQuarantinedRows
        expr: max by (outbox) (acta_outbox_quarantined_rows) > 0
        annotations:
          summary: "The outbox {{ $labels.outbox }} has rows in quarantine"
