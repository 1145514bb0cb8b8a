# Tests of docs/alerts.yaml: promtool test rules internal/packaging/alerts_test.yaml
# Each test compares all alerts that are firing, so it also shows that no other one does.
rule_files: [../../docs/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="a", company="1"}', values: 1x90}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="b", company="1"}', values: 0x90}
      - {series: 'dmalloc_companies_under_replicated{job="dmalloc", instance="a"}', values: 0x90}
      - {series: 'dmalloc_boot{job="dmalloc", instance="a"}', values: 1x30 2x60}
      - {series: 'dmalloc_company_used_bytes{job="dmalloc", instance="a", company="0"}', values: 5x90}
      - {series: 'dmalloc_company_capacity_bytes{job="dmalloc", instance="a", company="0"}', values: 0x90}
      - {series: 'dmalloc_disk_free_bytes{job="dmalloc", instance="a"}', values: 50x90}
      - {series: 'dmalloc_disk_size_bytes{job="dmalloc", instance="a"}', values: 100x90}
      - {series: 'dmalloc_company_key_window_seconds{job="dmalloc", instance="a", company="1"}', values: 900x90}
      - {series: 'dmalloc_certificate_expires_seconds{job="dmalloc", instance="a"}', values: 31536000x90}
      - {series: 'dmalloc_certificate_usable{job="dmalloc", instance="a"}', values: 1x90}
      - {series: 'dmalloc_backup_interval_seconds{job="dmalloc", instance="a"}', values: 3600x90}
      - {series: 'dmalloc_backup_last_success_seconds{job="dmalloc", instance="a"}', values: 0+60x90}
      - {series: 'dmalloc_backup_failing{job="dmalloc", instance="a"}', values: 0x90}
      - {series: 'dmalloc_build_info{job="dmalloc", instance="a", version="1"}', values: 1x90}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="CHANGE", le="0.25"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="CHANGE", le="1"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="CHANGE", le="+Inf"}', values: 0+100x30}
    promql_expr_test:
      - expr: &firing 'count without (alertstate, severity) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 80m
        exp_samples: []

  - name: one node dies, and then the other
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x4 0x25}
      - {series: 'up{job="dmalloc", instance="b"}', values: 1x14 0x15}
      - {series: 'up{job="dmalloc-other", instance="c"}', values: 1x30}
      - {series: 'up{job="web", instance="d"}', values: 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples: []
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="DmallocNodeDown", job="dmalloc", instance="a"}', value: 1}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="DmallocClusterDown", job="dmalloc"}', value: 1}

  - name: no node is discovered
    interval: 1m
    input_series:
      - {series: 'up{job="web", instance="d"}', values: 1x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="DmallocClusterDown"}', value: 1}

  - name: service discovery drops all nodes of one cluster
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x4 stale}
      - {series: 'up{job="dmalloc-other", instance="c"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="DmallocClusterDown", job="dmalloc"}', value: 1}

  - name: the only owner of the directory and of a company dies
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x20}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="a", company="0"}', values: 0x20}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="a", company="1"}', values: 0x20}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="b", company="0"}', values: 1x4 stale}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="b", company="1"}', values: 1x4 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DmallocNoLeader", job="dmalloc", company="0"}', value: 1}
          - {labels: '{alertname="DmallocNoLeader", job="dmalloc", company="1"}', value: 1}

  - name: one node is cut off, and later registers lose their quorum
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x20}
      - {series: 'dmalloc_register_shards_unavailable{job="dmalloc", instance="a"}', values: 1024x20}
      - {series: 'dmalloc_register_shards_unavailable{job="dmalloc", instance="b"}', values: 0x9 300x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="DmallocRegistersUnavailable", job="dmalloc"}', value: 1}

  - name: replicas are lost
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="a", company="1"}', values: 1x20}
      - {series: 'dmalloc_company_leads{job="dmalloc", instance="a", company="2"}', values: 1x9 0x10}
      - {series: 'dmalloc_companies_under_replicated{job="dmalloc", instance="a"}', values: 0 1x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="DmallocUnderReplicated", job="dmalloc"}', value: 1}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="DmallocUnderReplicated", job="dmalloc"}', value: 1}
          - {labels: '{alertname="DmallocNoLeader", job="dmalloc", company="2"}', value: 1}

  - name: damage is repaired between two scrapes
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_damage_found_total{job="dmalloc", instance="a", by="read"}', values: 0x4 1x90}
      - {series: 'dmalloc_damage_found_total{job="dmalloc", instance="a", by="scrub"}', values: 0x95}
      - {series: 'dmalloc_replicas_damaged{job="dmalloc", instance="a", stage="reloading"}', values: 0x95}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="DmallocDamageFound", job="dmalloc", instance="a"}', value: 1}
      - expr: *firing
        eval_time: 70m
        exp_samples: []

  - name: a repair changes its method, and does not finish
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_replicas_damaged{job="dmalloc", instance="a", stage="reloading"}', values: 1x19 0x20}
      - {series: 'dmalloc_replicas_damaged{job="dmalloc", instance="a", stage="replacing"}', values: 0x19 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples: []
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="DmallocRepairStuck", job="dmalloc", instance="a"}', value: 1}

  - name: no majority of the owners agrees
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_replicas_damaged{job="dmalloc", instance="a", stage="disputed"}', values: 0 1x40}
      - {series: 'dmalloc_replicas_damaged{job="dmalloc", instance="b", stage="disputed"}', values: 0 1x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="DmallocOwnersDisagree", job="dmalloc"}', value: 1}

  - name: a node crashes again and again
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_boot{job="dmalloc", instance="a"}', values: 1+1x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="DmallocNodeRestarting", job="dmalloc", instance="a"}', value: 1}

  - name: one company is full in a heap that is half empty, and a disk is full
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_company_used_bytes{job="dmalloc", instance="a", company="1"}', values: 95x10}
      - {series: 'dmalloc_company_used_bytes{job="dmalloc", instance="a", company="2"}', values: 0x10}
      - {series: 'dmalloc_company_capacity_bytes{job="dmalloc", instance="a", company="1"}', values: 100x10}
      - {series: 'dmalloc_company_capacity_bytes{job="dmalloc", instance="a", company="2"}', values: 100x10}
      - {series: 'dmalloc_disk_free_bytes{job="dmalloc", instance="a"}', values: 5x10}
      - {series: 'dmalloc_disk_size_bytes{job="dmalloc", instance="a"}', values: 100x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="DmallocCompanyNearlyFull", job="dmalloc", company="1"}', value: 1}
          - {labels: '{alertname="DmallocDiskNearlyFull", job="dmalloc", instance="a"}', value: 1}

  - name: a disk is full, and another hangs
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_disk_alarm{job="dmalloc", instance="a"}', values: 0 0 1}
      - {series: 'dmalloc_disk_stalled_seconds{job="dmalloc", instance="b"}', values: 0 6 66}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="DmallocDiskFull", job="dmalloc", instance="a"}', value: 1}
          - {labels: '{alertname="DmallocDiskStalled", job="dmalloc", instance="b"}', value: 1}

  - name: writes to tables are slow, and long polls do not count
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="CHANGE", le="0.25"}', values: 0+90x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="CHANGE", le="1"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="CHANGE", le="+Inf"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="WRITE", le="0.25"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="WRITE", le="1"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="WRITE", le="+Inf"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="FEED", le="0.25"}', values: 0+0x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="FEED", le="1"}', values: 0+100x30}
      - {series: 'dmalloc_operation_duration_seconds_bucket{job="dmalloc", instance="a", op="FEED", le="+Inf"}', values: 0+100x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="DmallocSlowWrites", job="dmalloc", op="CHANGE"}', value: 1}

  - name: idempotency keys are evicted early
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_company_key_window_seconds{job="dmalloc", instance="a", company="1"}', values: 20x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="DmallocShortRetryWindow", job="dmalloc"}', value: 1}

  - name: certificates
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_certificate_expires_seconds{job="dmalloc", instance="a"}', values: 86400x10}
      - {series: 'dmalloc_certificate_usable{job="dmalloc", instance="b"}', values: 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="DmallocCertificateExpiring", job="dmalloc", instance="a"}', value: 1}
          - {labels: '{alertname="DmallocCertificateUnusable", job="dmalloc", instance="b"}', value: 1}

  - name: there is no backup schedule
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_backup_interval_seconds{job="dmalloc", instance="a"}', values: 0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: []
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="DmallocNoBackupSchedule", job="dmalloc"}', value: 1}

  - name: backups fail
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_backup_interval_seconds{job="dmalloc", instance="a"}', values: 600x70}
      - {series: 'dmalloc_backup_last_success_seconds{job="dmalloc", instance="a"}', values: 0x70}
      - {series: 'dmalloc_backup_failing{job="dmalloc", instance="a"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="DmallocBackupFailing", job="dmalloc", instance="a"}', value: 1}
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="DmallocBackupFailing", job="dmalloc", instance="a"}', value: 1}
          - {labels: '{alertname="DmallocBackupStale", job="dmalloc", instance="a"}', value: 1}

  - name: an upgrade is left unfinished
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x400}
      - {series: 'dmalloc_build_info{job="dmalloc", instance="a", version="1"}', values: 1x400}
      - {series: 'dmalloc_build_info{job="dmalloc", instance="b", version="2"}', values: 1x400}
    promql_expr_test:
      - expr: *firing
        eval_time: 1h
        exp_samples: []
      - expr: *firing
        eval_time: 6h10m
        exp_samples:
          - {labels: '{alertname="DmallocMixedVersions", job="dmalloc"}', value: 1}

  - name: one company keeps electing, and another has had a rolling restart
    interval: 1m
    input_series:
      - {series: 'up{job="dmalloc", instance="a"}', values: 1x30}
      - {series: 'dmalloc_company_term{job="dmalloc", instance="a", company="1"}', values: 2+1x30}
      - {series: 'dmalloc_company_term{job="dmalloc", instance="a", company="2"}', values: 2+1x5 7x25}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="DmallocFrequentElections", job="dmalloc", company="1"}', value: 1}
