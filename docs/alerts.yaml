# Prometheus alerts for dmalloc. Give each cluster a scrape job of its own, with a name that begins with dmalloc.
groups:
  - name: dmalloc
    rules:
      # Service discovery drops the nodes that are down, so a job that has existed within the last day counts too.
      - alert: DmallocClusterDown
        expr: |
          (group by (job) (last_over_time(up{job=~"dmalloc.*"}[1d])) unless max by (job) (up) == 1)
          or absent_over_time(up{job=~"dmalloc.*"}[1d])
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No node of the cluster can be scraped."}

      - alert: DmallocNodeDown
        expr: up{job=~"dmalloc.*"} == 0 and on (job) max by (job) (up) == 1
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The node at {{ $labels.instance }} cannot be scraped."}

      - alert: DmallocNoLeader
        expr: max by (job, company) (dmalloc_company_leads) == 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Company {{ $labels.company }} has no leader, so its data is unavailable."}

      # A node that is cut off sees every shard as unavailable, so all nodes must agree.
      - alert: DmallocRegistersUnavailable
        expr: min by (job) (dmalloc_register_shards_unavailable) > 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Some registers have too few live replicas, so they are unavailable."}

      - alert: DmallocUnderReplicated
        expr: max by (job) (dmalloc_companies_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Some companies have too few live replicas."}

      - alert: DmallocDamageFound
        expr: sum by (job, instance) (increase(dmalloc_damage_found_total[1h])) > 0
        labels: {severity: warning}
        annotations: {summary: "The node at {{ $labels.instance }} has found damage in a replica. Repeated damage on one node means bad hardware."}

      - alert: DmallocRepairStuck
        expr: sum by (job, instance) (dmalloc_replicas_damaged{stage!="disputed"}) > 0
        for: 30m
        labels: {severity: critical}
        annotations: {summary: "The node at {{ $labels.instance }} has been repairing a damaged replica for 30 minutes."}

      - alert: DmallocOwnersDisagree
        expr: max by (job) (dmalloc_replicas_damaged{stage="disputed"}) > 0
        labels: {severity: critical}
        annotations: {summary: "The owners of a company differ and no majority agrees, so its data is unavailable. `status` says what to do."}

      - alert: DmallocNodeRestarting
        expr: changes(dmalloc_boot[30m]) >= 3
        labels: {severity: warning}
        annotations: {summary: "The node at {{ $labels.instance }} keeps restarting."}

      - alert: DmallocCompanyNearlyFull
        expr: max by (job, company) (dmalloc_company_used_bytes / (dmalloc_company_capacity_bytes > 0)) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Company {{ $labels.company }} is over 90% full, and will refuse new keys."}

      - alert: DmallocDiskNearlyFull
        expr: dmalloc_disk_free_bytes / dmalloc_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} has less than 10% free."}

      - alert: DmallocDiskFull
        expr: dmalloc_disk_alarm == 1
        labels: {severity: critical}
        annotations: {summary: "The disk of {{ $labels.instance }} is so full that its companies refuse new data."}

      - alert: DmallocDiskStalled
        expr: dmalloc_disk_stalled_seconds > 30
        labels: {severity: critical}
        annotations: {summary: "The disk of {{ $labels.instance }} does not respond."}

      - alert: DmallocFrequentElections
        expr: max by (job, company) (changes(dmalloc_company_term[15m])) > 6
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Company {{ $labels.company }} has had more than 6 elections in 15 minutes. `leaders` in the shell shows their causes."}

      - alert: DmallocSlowWrites
        expr: |
          histogram_quantile(0.99, sum by (job, op, le) (rate(
            dmalloc_operation_duration_seconds_bucket{op=~"ADD|BATCH|CAS|CHANGE|COMMIT|FREE|FULFIL|MALLOC|PLEDGE|REGPUT|WRITE"}[5m]
          ))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "More than 1% of the {{ $labels.op }} requests take over 500 ms."}

      - alert: DmallocShortRetryWindow
        expr: min by (job) (dmalloc_company_key_window_seconds) < 60
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "A retry without an age can be applied twice after less than a minute."}

      - alert: DmallocCertificateExpiring
        expr: dmalloc_certificate_expires_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "The certificate of {{ $labels.instance }} expires within two weeks."}

      - alert: DmallocCertificateUnusable
        expr: dmalloc_certificate_usable == 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "The certificate of {{ $labels.instance }} has expired, or its files are invalid."}

      - alert: DmallocNoBackupSchedule
        expr: max by (job) (dmalloc_backup_interval_seconds) == 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The cluster has no backup schedule."}

      - alert: DmallocBackupFailing
        expr: dmalloc_backup_failing > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The backups of {{ $labels.instance }} are failing."}

      - alert: DmallocBackupStale
        expr: time() - dmalloc_backup_last_success_seconds > 2 * dmalloc_backup_interval_seconds
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "The newest backup of {{ $labels.instance }} is older than two intervals."}

      - alert: DmallocMixedVersions
        expr: count by (job) (count by (job, version) (dmalloc_build_info)) > 1
        for: 6h
        labels: {severity: warning}
        annotations: {summary: "The nodes run different versions."}
