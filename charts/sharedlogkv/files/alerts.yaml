# A Prometheus rule file. The chart installs it as a PrometheusRule. tests/system/chart/alerts_test.yaml tests it.
# The rules drop the label `reason`, so that a new reason does not restart the time in `for`.
groups:
  - name: sharedlogkv
    rules:
      - alert: SharedLogKVUnavailable
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="Available", status="False", reason!~"Suspended|StoreFull"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} does not serve reads or writes.
          runbook_url: docs/operations.md#sharedlogkvunavailable
      - alert: SharedLogKVStalled
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="Stalled", status="True", reason!="StoreFull"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} has a problem that needs a person.
          runbook_url: docs/operations.md#sharedlogkvstalled
      - alert: SharedLogKVNotReady
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="Ready", status="False"})
          unless max by (namespace, store) (slkv_operator_store_condition{condition=~"Stalled|Paused", status="True"})
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} differs from its spec.
          runbook_url: docs/operations.md#sharedlogkvnotready
      - alert: SharedLogKVNotObserved
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition=~"Available|TopicReady", status="Unknown"})
          unless max by (namespace, store) (slkv_operator_store_condition{condition=~"Stalled|Paused", status="True"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} cannot be checked by the operator.
          runbook_url: docs/operations.md#sharedlogkvnotobserved
      # A store does not have this reason while its memory can grow.
      - alert: SharedLogKVNearlyFull
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="Ready", reason="StoreNearlyFull"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} has reached 80% of its size limit.
          runbook_url: docs/operations.md#sharedlogkvnearlyfull
      - alert: SharedLogKVFull
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="Available", reason="StoreFull"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} is full, and refuses writes that add data.
          runbook_url: docs/operations.md#sharedlogkvfull
      - alert: SharedLogKVMemoryLimited
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="MemoryLimited", status="True"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} needs memory that the operator cannot add.
          runbook_url: docs/operations.md#sharedlogkvmemorylimited
      - alert: SharedLogKVUpgradeHalted
        expr: |
          max(slkv_operator_store_condition{condition="UpgradeHalted", status="True"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: An upgrade has failed on one store, and the other stores wait.
          runbook_url: docs/operations.md#sharedlogkvupgradehalted
      - alert: SharedLogKVReplicaWarning
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="ReplicaWarning", status="True"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} has a replica that reports a problem.
          runbook_url: docs/operations.md#sharedlogkvreplicawarning
      - alert: SharedLogKVRenewalDue
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="CertificateLimited", reason="CertificateExpiring"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} has a certificate that must be renewed.
          runbook_url: docs/operations.md#sharedlogkvrenewaldue
      - alert: SharedLogKVQuotaNearlyFull
        expr: |
          max by (namespace, store, prefix) (label_replace(
            slkv_replica_quota_used_bytes / slkv_replica_quota_limit_bytes, "store", "$1", "sharedlog_dev_store", "(.+)"
          )) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Prefix {{ $labels.prefix }} of store {{ $labels.namespace }}/{{ $labels.store }} has reached 80% of its quota.
          runbook_url: docs/operations.md#sharedlogkvquotanearlyfull
      - alert: SharedLogKVTopicProblem
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="TopicReady", status="True", reason!~"TopicBound|WritesLost|MapDiffers"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} has a problem with its topic.
          runbook_url: docs/operations.md#sharedlogkvtopicproblem
      # The replicas' own metric also works while the operator is down.
      - alert: SharedLogKVLastCopy
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="LastCopy", status="True"})
          or max by (namespace, store) (label_replace(slkv_replica_last_copy, "store", "$1", "sharedlog_dev_store", "(.+)")) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Pods may have the only copy of a store's data. Run kubectl slkv rescue {{ $labels.store }} -n {{ $labels.namespace }}
          runbook_url: docs/operations.md#sharedlogkvlastcopy
      - alert: SharedLogKVWritesLost
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="TopicReady", reason="WritesLost"})
        labels:
          severity: critical
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} may have lost acknowledged writes.
          runbook_url: docs/operations.md#sharedlogkvwriteslost
      - alert: SharedLogKVBackupFailing
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="BackedUp", status="False"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The backup of store {{ $labels.namespace }}/{{ $labels.store }} has failed or is overdue.
          runbook_url: docs/operations.md#sharedlogkvbackupfailing
      - alert: SharedLogKVScalingBlocked
        expr: |
          max by (namespace, store) (slkv_operator_store_condition{condition="ScalingLimited", status="True"})
          or max by (namespace, store) (slkv_operator_store_condition{condition="ScalingEffective", status="False"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Store {{ $labels.namespace }}/{{ $labels.store }} needs capacity that the autoscaler cannot add.
          runbook_url: docs/operations.md#sharedlogkvscalingblocked
      # A repair takes seconds, so the counter keeps the alert for an hour.
      - alert: SharedLogKVMapDiffers
        expr: |
          max by (namespace, pod) (slkv_replica_digest_differs) > 0
          or sum by (namespace, pod) (increase(slkv_replica_digest_differences_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} has found a difference in its data.
          runbook_url: docs/operations.md#sharedlogkvmapdiffers
      - alert: SharedLogKVReplicaLagging
        expr: slkv_replica_lag_seconds > 30 and slkv_replica_ready == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} is more than 30 seconds behind its topic.
          runbook_url: docs/operations.md#sharedlogkvreplicalagging
      - alert: SharedLogKVReadsRefused
        expr: slkv_replica_shed_reads_ratio > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} refuses reads because it is overloaded.
          runbook_url: docs/operations.md#sharedlogkvreadsrefused
      # Only replicas with clients of etcd's API count. A take-over shortens the history too, but only for 10 minutes.
      - alert: SharedLogKVHistoryShort
        expr: |
          slkv_replica_history_oldest_revision > slkv_replica_revision offset 10m
          and on (namespace, pod) slkv_replica_etcd_calls_total
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} remembers less than 10 minutes of changes.
          runbook_url: docs/operations.md#sharedlogkvhistoryshort
      # Each replica renews its estimate once an hour, so two estimates must agree.
      - alert: SharedLogKVColdStartSlow
        expr: slkv_replica_cold_start_estimate_seconds > 300
        for: 90m
        labels:
          severity: warning
        annotations:
          summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} would need over 5 minutes to start without peers.
          runbook_url: docs/operations.md#sharedlogkvcoldstartslow
      - alert: SharedLogKVCertificateExpiring
        expr: |
          min by (namespace, pod) (
            slkv_replica_tls_certificate_expiry_timestamp_seconds - time()
            < clamp_max(slkv_replica_tls_certificate_lifetime_seconds / 5, 14 * 86400)
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} serves a certificate that expires soon or has expired.
          runbook_url: docs/operations.md#sharedlogkvcertificateexpiring
      - alert: SharedLogKVReloadFailing
        expr: sum by (namespace, pod) (rate(slkv_replica_file_reload_failures_total[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Replica {{ $labels.namespace }}/{{ $labels.pod }} cannot load its new certificates or access rules.
          runbook_url: docs/operations.md#sharedlogkvreloadfailing
      - alert: SharedLogKVTopicKept
        expr: sum(increase(slkv_operator_topics_kept_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: A store with reclaimPolicy Delete was deleted, but its topic was not.
          runbook_url: docs/operations.md#sharedlogkvtopickept
      - alert: SharedLogKVOperatorDown
        expr: absent(slkv_operator_leader == 1)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: No SharedLogKV operator is active.
          runbook_url: docs/operations.md#sharedlogkvoperatordown
      - alert: SharedLogKVOperatorFailing
        expr: sum(rate(slkv_operator_reconcile_errors_total[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Passes of the SharedLogKV operator fail.
          runbook_url: docs/operations.md#sharedlogkvoperatorfailing
