# For `promtool test rules`. Two servers report the same ledger.
rule_files: [../../examples/deploy/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'acta_recent_attempts{instance="a",namespace="failing",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="failing",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="failing",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="failing",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="failing",outcome="retried"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="failing",outcome="retried"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="a",namespace="failing"}', values: 605x5 }
      - { series: 'acta_open_failures{instance="b",namespace="failing"}', values: 605x5 }
      - { series: 'acta_jobs{instance="a",namespace="failing",state="scheduled"}', values: 0x5 }
      - { series: 'acta_jobs{instance="b",namespace="failing",state="scheduled"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="fixed",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="fixed",outcome="succeeded"}', values: 37x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="fixed",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="fixed",outcome="failed"}', values: 605x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="fixed",outcome="retried"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="fixed",outcome="retried"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="a",namespace="fixed"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="b",namespace="fixed"}', values: 0x5 }
      - { series: 'acta_jobs{instance="a",namespace="fixed",state="scheduled"}', values: 0x5 }
      - { series: 'acta_jobs{instance="b",namespace="fixed",state="scheduled"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="healthy",outcome="succeeded"}', values: 900x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="healthy",outcome="succeeded"}', values: 900x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="healthy",outcome="failed"}', values: 9x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="healthy",outcome="failed"}', values: 9x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="healthy",outcome="retried"}', values: 20x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="healthy",outcome="retried"}', values: 20x5 }
      - { series: 'acta_open_failures{instance="a",namespace="healthy"}', values: 9x5 }
      - { series: 'acta_open_failures{instance="b",namespace="healthy"}', values: 9x5 }
      - { series: 'acta_jobs{instance="a",namespace="healthy",state="scheduled"}', values: 3x5 }
      - { series: 'acta_jobs{instance="b",namespace="healthy",state="scheduled"}', values: 3x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="retrying",outcome="succeeded"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="retrying",outcome="succeeded"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="retrying",outcome="failed"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="retrying",outcome="failed"}', values: 0x5 }
      - { series: 'acta_recent_attempts{instance="a",namespace="retrying",outcome="retried"}', values: 40x5 }
      - { series: 'acta_recent_attempts{instance="b",namespace="retrying",outcome="retried"}', values: 40x5 }
      - { series: 'acta_open_failures{instance="a",namespace="retrying"}', values: 0x5 }
      - { series: 'acta_open_failures{instance="b",namespace="retrying"}', values: 0x5 }
      - { series: 'acta_jobs{instance="a",namespace="retrying",state="scheduled"}', values: 20x5 }
      - { series: 'acta_jobs{instance="b",namespace="retrying",state="scheduled"}', values: 20x5 }
      - { series: 'acta_schedule_failed{instance="a",schedule="nightly"}', values: 1x5 }
      - { series: 'acta_schedule_failed{instance="b",schedule="nightly"}', values: 1x5 }
      - { series: 'acta_schedule_overdue{instance="a",schedule="nightly"}', values: 0x5 }
      - { series: 'acta_schedule_overdue{instance="b",schedule="nightly"}', values: 0x5 }
      - { series: 'acta_schedule_overdue{instance="a",schedule="weekly"}', values: 1x5 }
      - { series: 'acta_schedule_overdue{instance="b",schedule="weekly"}', values: 1x5 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaFailureRate",namespace="failing"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaRetryStorm",namespace="retrying"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaScheduleFailed",schedule="nightly"}', value: 1 }
          - { labels: 'ALERTS{alertstate="firing",alertname="ActaScheduleIsOverdue",schedule="weekly"}', value: 1 }
