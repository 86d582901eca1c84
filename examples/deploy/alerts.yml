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
          max by (namespace) (acta_oldest_eligible_age_seconds) > 900
          unless on (namespace) acta_queue_paused == 1
        for: 5m
        annotations:
          summary: "A job in {{ $labels.namespace }} has waited over 15 minutes; run orchestrator jobs explain"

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
