# For `promtool test rules`. Two servers report the same ledger.
rule_files: [../../examples/deploy/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/failing",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/failing",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/failing",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/failing",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/failing",outcome="retried"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/failing",outcome="retried"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="a",namespace="production",queue="plain/failing"}', values: 605x5 }
      - { series: 'acta_open_failures{instance="b",namespace="production",queue="plain/failing"}', values: 605x5 }
      - { series: 'acta_jobs{instance="a",namespace="production",queue="plain/failing",state="scheduled"}', values: 0x5 }
      - { series: 'acta_jobs{instance="b",namespace="production",queue="plain/failing",state="scheduled"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/fixed",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/fixed",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/fixed",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/fixed",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/fixed",outcome="retried"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/fixed",outcome="retried"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="a",namespace="production",queue="plain/fixed"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="b",namespace="production",queue="plain/fixed"}', values: 0x5 }
      - { series: 'acta_jobs{instance="a",namespace="production",queue="plain/fixed",state="scheduled"}', values: 0x5 }
      - { series: 'acta_jobs{instance="b",namespace="production",queue="plain/fixed",state="scheduled"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/healthy",outcome="succeeded"}', values: 900x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/healthy",outcome="succeeded"}', values: 900x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/healthy",outcome="failed"}', values: 9x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/healthy",outcome="failed"}', values: 9x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/healthy",outcome="retried"}', values: 20x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/healthy",outcome="retried"}', values: 20x5 }
      - { series: 'acta_open_failures{instance="a",namespace="production",queue="plain/healthy"}', values: 9x5 }
      - { series: 'acta_open_failures{instance="b",namespace="production",queue="plain/healthy"}', values: 9x5 }
      - { series: 'acta_jobs{instance="a",namespace="production",queue="plain/healthy",state="scheduled"}', values: 3x5 }
      - { series: 'acta_jobs{instance="b",namespace="production",queue="plain/healthy",state="scheduled"}', values: 3x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/retrying",outcome="succeeded"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/retrying",outcome="succeeded"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/retrying",outcome="failed"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/retrying",outcome="failed"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="production",queue="plain/retrying",outcome="retried"}', values: 40x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="production",queue="plain/retrying",outcome="retried"}', values: 40x5 }
      - { series: 'acta_open_failures{instance="a",namespace="production",queue="plain/retrying"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="b",namespace="production",queue="plain/retrying"}', values: 0x5 }
      - { series: 'acta_jobs{instance="a",namespace="production",queue="plain/retrying",state="scheduled"}', values: 20x5 }
      - { series: 'acta_jobs{instance="b",namespace="production",queue="plain/retrying",state="scheduled"}', values: 20x5 }
      - { series: 'acta_schedule_failed{instance="a",schedule="nightly"}', values: 1x5 }
      - { series: 'acta_schedule_failed{instance="b",schedule="nightly"}', values: 1x5 }
      - { series: 'acta_schedule_overdue{instance="a",schedule="nightly"}', values: 0x5 }
      - { series: 'acta_schedule_overdue{instance="b",schedule="nightly"}', values: 0x5 }
      - { series: 'acta_schedule_overdue{instance="a",schedule="weekly"}', values: 1x5 }
      - { series: 'acta_schedule_overdue{instance="b",schedule="weekly"}', values: 1x5 }
      - { series: 'acta_suspensions{instance="a",queue="plain/failing",kind="name"}', values: 1x5 }
      - { series: 'acta_suspensions{instance="a",queue="plain/healthy",kind="paused-robot"}', values: 1x5 }
      - { series: 'acta_stuck_handlers{instance="a",queue="plain/retrying"}', values: 2x5 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaFailureRate",queue="plain/failing"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaRetryStorm",queue="plain/retrying"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaBreakerIsOpen",queue="plain/failing"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaHandlersAreStuck",queue="plain/retrying"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaScheduleFailed",schedule="nightly"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaScheduleIsOverdue",schedule="weekly"}', value: 1 }
