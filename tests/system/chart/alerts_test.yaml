# Unit tests for `promtool test rules`. Each series has one value a minute.
rule_files: [../../../charts/sharedlogkv/files/alerts.yaml]
tests:
  - name: normal states and short faults raise no alert
    interval: 1m
    input_series:
      - &active {series: slkv_operator_leader, values: 1x60}
      - series: slkv_operator_leader{pod="standby"}
        values: 0x60
      - series: slkv_operator_reconcile_errors_total
        values: 0 1x60
      - series: slkv_operator_store_condition{store="a", condition="TopicReady", status="True", reason="TopicBound"}
        values: 1x60
      - series: slkv_operator_store_condition{store="a", condition="Available", status="False", reason="NoLeader"}
        values: 1 1 stale
      - series: slkv_operator_store_condition{store="b", condition="Available", status="False", reason="Suspended"}
        values: 1x60
      - series: slkv_operator_store_condition{store="c", condition="Ready", status="False", reason="Paused"}
        values: 1x60
      - series: slkv_operator_store_condition{store="c", condition="Paused", status="True", reason="Paused"}
        values: 1x60
      - series: slkv_replica_lag_seconds{pod="replaying"}
        values: 999x60
      - series: slkv_replica_ready{pod="replaying"}
        values: 0x60
      - series: slkv_replica_shed_reads_ratio
        values: 0x60
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h, exp_samples: []}

  - name: SharedLogKVUnavailable fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Available", status="False", reason="NoLeader"}
        values: 1 stale
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Available", status="False", reason="LogUnavailable"}
        values: _ 1x60
    alert_rule_test:
      - {alertname: SharedLogKVUnavailable, eval_time: 1m, exp_alerts: []}
      - alertname: SharedLogKVUnavailable
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices does not serve reads or writes.
              runbook_url: docs/operations.md#sharedlogkvunavailable
    promql_expr_test: &alone
      - {expr: count(ALERTS), eval_time: 1h, exp_samples: [{labels: '{}', value: 1}]}

  - name: SharedLogKVBackupFailing fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="BackedUp", status="False", reason="BackupOverdue"}
        values: 1x5 stale
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="BackedUp", status="False", reason="BackupFailed"}
        values: _x6 1x60
      - series: slkv_operator_store_condition{namespace="shop", store="new", condition="BackedUp", status="Unknown", reason="BackupPending"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVBackupFailing, eval_time: 14m, exp_alerts: []}
      - alertname: SharedLogKVBackupFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: The backup of store shop/prices has failed or is overdue.
              runbook_url: docs/operations.md#sharedlogkvbackupfailing
    promql_expr_test: *alone

  - name: SharedLogKVStalled fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Stalled", status="True", reason="TopicLost"}
        values: 1x60
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Ready", status="False", reason="TopicLost"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVStalled, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVStalled
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices has a problem that needs a person.
              runbook_url: docs/operations.md#sharedlogkvstalled
    promql_expr_test: *alone

  - name: SharedLogKVNotReady fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Ready", status="False", reason="RollingOut"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVNotReady, eval_time: 29m, exp_alerts: []}
      - alertname: SharedLogKVNotReady
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices differs from its spec.
              runbook_url: docs/operations.md#sharedlogkvnotready
    promql_expr_test: *alone

  - name: SharedLogKVNotObserved fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="TopicReady", status="Unknown", reason="KafkaUnavailable"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVNotObserved, eval_time: 14m, exp_alerts: []}
      - alertname: SharedLogKVNotObserved
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices cannot be checked by the operator.
              runbook_url: docs/operations.md#sharedlogkvnotobserved
    promql_expr_test: *alone

  - name: SharedLogKVNearlyFull fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Ready", status="True", reason="StoreNearlyFull"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVNearlyFull, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVNearlyFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices has reached 80% of its size limit.
              runbook_url: docs/operations.md#sharedlogkvnearlyfull
    promql_expr_test: *alone

  - name: SharedLogKVTopicProblem fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="TopicReady", status="True", reason="RecordLost"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVTopicProblem, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVTopicProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices has a problem with its topic.
              runbook_url: docs/operations.md#sharedlogkvtopicproblem
    promql_expr_test: *alone

  - name: SharedLogKVLastCopy fires from either source, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="LastCopy", status="True", reason="TopicLost"}
        values: _x2 1 stale
      - series: slkv_replica_last_copy{namespace="shop", sharedlog_dev_store="prices", pod="prices-1"}
        values: 0 0 0 1x60
    alert_rule_test:
      - {alertname: SharedLogKVLastCopy, eval_time: 2m, exp_alerts: []}
      - alertname: SharedLogKVLastCopy
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, store: prices}
            exp_annotations:
              summary: Pods may have the only copy of a store's data. Run kubectl slkv rescue prices -n shop
              runbook_url: docs/operations.md#sharedlogkvlastcopy
    promql_expr_test: *alone

  - name: SharedLogKVWritesLost fires at once, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="TopicReady", status="True", reason="WritesLost"}
        values: _x2 1x60
    alert_rule_test:
      - {alertname: SharedLogKVWritesLost, eval_time: 1m, exp_alerts: []}
      - alertname: SharedLogKVWritesLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices may have lost acknowledged writes.
              runbook_url: docs/operations.md#sharedlogkvwriteslost
    promql_expr_test: *alone

  - name: SharedLogKVScalingBlocked fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="ScalingLimited", status="True", reason="MaxReplicas"}
        values: 1x5 stale
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="ScalingEffective", status="False", reason="WriteBound"}
        values: _x6 1x60
    alert_rule_test:
      - {alertname: SharedLogKVScalingBlocked, eval_time: 14m, exp_alerts: []}
      - alertname: SharedLogKVScalingBlocked
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices needs capacity that the autoscaler cannot add.
              runbook_url: docs/operations.md#sharedlogkvscalingblocked
    promql_expr_test: *alone

  - name: SharedLogKVReplicaLagging fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_lag_seconds{namespace="shop", pod="prices-1"}
        values: 31x60
      - series: slkv_replica_ready{namespace="shop", pod="prices-1"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVReplicaLagging, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVReplicaLagging
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: prices-1}
            exp_annotations:
              summary: Replica shop/prices-1 is more than 30 seconds behind its topic.
              runbook_url: docs/operations.md#sharedlogkvreplicalagging
    promql_expr_test: *alone

  - name: SharedLogKVQuotaNearlyFull fires once for all replicas, and only for the full prefix
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_quota_used_bytes{namespace="shop", sharedlog_dev_store="prices", pod="prices-1", prefix="a/"}
        values: 80x60
      - series: slkv_replica_quota_limit_bytes{namespace="shop", sharedlog_dev_store="prices", pod="prices-1", prefix="a/"}
        values: 100x60
      - series: slkv_replica_quota_used_bytes{namespace="shop", sharedlog_dev_store="prices", pod="prices-2", prefix="a/"}
        values: 81x60
      - series: slkv_replica_quota_limit_bytes{namespace="shop", sharedlog_dev_store="prices", pod="prices-2", prefix="a/"}
        values: 100x60
      - series: slkv_replica_quota_used_bytes{namespace="shop", sharedlog_dev_store="prices", pod="prices-1", prefix="b/"}
        values: 79x60
      - series: slkv_replica_quota_limit_bytes{namespace="shop", sharedlog_dev_store="prices", pod="prices-1", prefix="b/"}
        values: 100x60
    alert_rule_test:
      - {alertname: SharedLogKVQuotaNearlyFull, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVQuotaNearlyFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices, prefix: a/}
            exp_annotations:
              summary: Prefix a/ of store shop/prices has reached 80% of its quota.
              runbook_url: docs/operations.md#sharedlogkvquotanearlyfull
    promql_expr_test: *alone

  - name: SharedLogKVReadsRefused fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_shed_reads_ratio{namespace="shop", pod="prices-1"}
        values: 0.1x60
    alert_rule_test:
      - {alertname: SharedLogKVReadsRefused, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVReadsRefused
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: prices-1}
            exp_annotations:
              summary: Replica shop/prices-1 refuses reads because it is overloaded.
              runbook_url: docs/operations.md#sharedlogkvreadsrefused
    promql_expr_test: *alone

  - name: SharedLogKVHistoryShort fires for 9 minutes of history, but not for 11, a take-over, or only HTTP clients
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_revision{namespace="shop", pod="short"}
        values: 2000+100x60
      - series: slkv_replica_history_oldest_revision{namespace="shop", pod="short"}
        values: 1100+100x60
      - series: slkv_replica_etcd_calls_total{namespace="shop", pod="short", method="KV/Txn", code="OK"}
        values: 1+1x60
      - series: slkv_replica_revision{namespace="shop", pod="long"}
        values: 2000+100x60
      - series: slkv_replica_history_oldest_revision{namespace="shop", pod="long"}
        values: 900+100x60
      - series: slkv_replica_etcd_calls_total{namespace="shop", pod="long", method="KV/Txn", code="OK"}
        values: 1+1x60
      - series: slkv_replica_revision{namespace="shop", pod="taken-over"}
        values: 2000+100x60
      - series: slkv_replica_history_oldest_revision{namespace="shop", pod="taken-over"}
        values: 0x9 3000x50
      - series: slkv_replica_etcd_calls_total{namespace="shop", pod="taken-over", method="KV/Txn", code="OK"}
        values: 1+1x60
      - series: slkv_replica_revision{namespace="shop", pod="only-http"}
        values: 2000+100x60
      - series: slkv_replica_history_oldest_revision{namespace="shop", pod="only-http"}
        values: 1100+100x60
    alert_rule_test:
      - {alertname: SharedLogKVHistoryShort, eval_time: 24m, exp_alerts: []}
      - alertname: SharedLogKVHistoryShort
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: short}
            exp_annotations:
              summary: Replica shop/short remembers less than 10 minutes of changes.
              runbook_url: docs/operations.md#sharedlogkvhistoryshort
    promql_expr_test: *alone

  - name: SharedLogKVColdStartSlow fires for a lasting estimate of over 5 minutes, but not for a single one
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_cold_start_estimate_seconds{namespace="shop", pod="slow"}
        values: 301x120
      - series: slkv_replica_cold_start_estimate_seconds{namespace="shop", pod="quick"}
        values: 300x120
      - series: slkv_replica_cold_start_estimate_seconds{namespace="shop", pod="compacted-since"}
        values: 900x60 20x59
    alert_rule_test:
      - {alertname: SharedLogKVColdStartSlow, eval_time: 89m, exp_alerts: []}
      - alertname: SharedLogKVColdStartSlow
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: slow}
            exp_annotations:
              summary: Replica shop/slow would need over 5 minutes to start without peers.
              runbook_url: docs/operations.md#sharedlogkvcoldstartslow

  - name: SharedLogKVCertificateExpiring fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_tls_certificate_expiry_timestamp_seconds{namespace="shop", pod="prices-1", port="data"}
        values: 1123200x60 # 13 days
      - series: slkv_replica_tls_certificate_lifetime_seconds{namespace="shop", pod="prices-1", port="data"}
        values: 7776000x60 # 90 days
      - series: slkv_replica_tls_certificate_expiry_timestamp_seconds{namespace="shop", pod="long-lived", port="data"}
        values: 1296000x60 # 15 days
      - series: slkv_replica_tls_certificate_lifetime_seconds{namespace="shop", pod="long-lived", port="data"}
        values: 31536000x60 # 365 days
      - series: slkv_replica_tls_certificate_expiry_timestamp_seconds{namespace="shop", pod="short-lived", port="data"}
        values: 172800x60 # 2 days
      - series: slkv_replica_tls_certificate_lifetime_seconds{namespace="shop", pod="short-lived", port="data"}
        values: 518400x60 # 6 days
    alert_rule_test:
      - {alertname: SharedLogKVCertificateExpiring, eval_time: 9m, exp_alerts: []}
      - alertname: SharedLogKVCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: prices-1}
            exp_annotations:
              summary: Replica shop/prices-1 serves a certificate that expires soon or has expired.
              runbook_url: docs/operations.md#sharedlogkvcertificateexpiring
    promql_expr_test: *alone

  - name: SharedLogKVMapDiffers fires while a map differs, and for an hour after its repair
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_digest_differs{namespace="shop", pod="alone"}
        values: 0x9 1x70
      - series: slkv_replica_digest_differs{namespace="shop", pod="repaired"}
        values: 0x80
      - series: slkv_replica_digest_differences_total{namespace="shop", pod="repaired", found_by="recount"}
        values: 0x4 1x75
    alert_rule_test:
      - {alertname: SharedLogKVMapDiffers, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVMapDiffers
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: repaired}
            exp_annotations:
              summary: Replica shop/repaired has found a difference in its data.
              runbook_url: docs/operations.md#sharedlogkvmapdiffers
      - alertname: SharedLogKVMapDiffers
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: alone}
            exp_annotations:
              summary: Replica shop/alone has found a difference in its data.
              runbook_url: docs/operations.md#sharedlogkvmapdiffers

  - name: SharedLogKVReloadFailing fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_replica_file_reload_failures_total{namespace="shop", pod="prices-1", files="access"}
        values: 0+150x60
      - series: slkv_replica_file_reload_failures_total{namespace="shop", pod="mended", files="access"}
        values: 0 150x59
    alert_rule_test:
      - {alertname: SharedLogKVReloadFailing, eval_time: 10m, exp_alerts: []}
      - alertname: SharedLogKVReloadFailing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, pod: prices-1}
            exp_annotations:
              summary: Replica shop/prices-1 cannot load its new certificates or access rules.
              runbook_url: docs/operations.md#sharedlogkvreloadfailing
    promql_expr_test: *alone

  - name: SharedLogKVOperatorDown fires in time, and alone
    interval: 1m
    input_series:
      - series: slkv_operator_leader
        values: 0 0 stale
    alert_rule_test:
      - {alertname: SharedLogKVOperatorDown, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVOperatorDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No SharedLogKV operator is active.
              runbook_url: docs/operations.md#sharedlogkvoperatordown
    promql_expr_test: *alone

  - name: SharedLogKVTopicKept fires for an hour
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_topics_kept_total
        values: 0x4 1x70
    alert_rule_test:
      - {alertname: SharedLogKVTopicKept, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVTopicKept
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: A store with reclaimPolicy Delete was deleted, but its topic was not.
              runbook_url: docs/operations.md#sharedlogkvtopickept
      - {alertname: SharedLogKVTopicKept, eval_time: 70m, exp_alerts: []}

  - name: SharedLogKVOperatorFailing fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_reconcile_errors_total
        values: 0+1x60
    alert_rule_test:
      - {alertname: SharedLogKVOperatorFailing, eval_time: 15m, exp_alerts: []}
      - alertname: SharedLogKVOperatorFailing
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Passes of the SharedLogKV operator fail.
              runbook_url: docs/operations.md#sharedlogkvoperatorfailing
    promql_expr_test: *alone

  - name: SharedLogKVFull fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Available", status="False", reason="StoreFull"}
        values: 1x60
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Ready", status="False", reason="StoreFull"}
        values: 1x60
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="Stalled", status="True", reason="StoreFull"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVFull, eval_time: 1m, exp_alerts: []}
      - alertname: SharedLogKVFull
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices is full, and refuses writes that add data.
              runbook_url: docs/operations.md#sharedlogkvfull
    promql_expr_test: &alone-soon
      - {expr: count(ALERTS), eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}

  - name: SharedLogKVMemoryLimited fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="MemoryLimited", status="True", reason="MemoryUnavailable"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVMemoryLimited, eval_time: 14m, exp_alerts: []}
      - alertname: SharedLogKVMemoryLimited
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices needs memory that the operator cannot add.
              runbook_url: docs/operations.md#sharedlogkvmemorylimited
    promql_expr_test: *alone-soon

  - name: SharedLogKVUpgradeHalted fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="UpgradeHalted", status="True", reason="UpgradeFailed"}
        values: 1x60
      - series: slkv_operator_store_condition{namespace="shop", store="carts", condition="UpgradeHalted", status="True", reason="UpgradeFailed"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVUpgradeHalted, eval_time: 4m, exp_alerts: []}
      - alertname: SharedLogKVUpgradeHalted
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: An upgrade has failed on one store, and the other stores wait.
              runbook_url: docs/operations.md#sharedlogkvupgradehalted
    promql_expr_test: *alone-soon

  - name: SharedLogKVReplicaWarning fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="ReplicaWarning", status="True", reason="UnknownWarning"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVReplicaWarning, eval_time: 14m, exp_alerts: []}
      - alertname: SharedLogKVReplicaWarning
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices has a replica that reports a problem.
              runbook_url: docs/operations.md#sharedlogkvreplicawarning
    promql_expr_test: *alone-soon

  - name: SharedLogKVRenewalDue fires in time, and alone
    interval: 1m
    input_series:
      - *active
      - series: slkv_operator_store_condition{namespace="shop", store="prices", condition="CertificateLimited", status="True", reason="CertificateExpiring"}
        values: 1x60
      - series: slkv_operator_store_condition{namespace="shop", store="public", condition="CertificateLimited", status="True", reason="ServiceNameMissing"}
        values: 1x60
    alert_rule_test:
      - {alertname: SharedLogKVRenewalDue, eval_time: 9m, exp_alerts: []}
      - alertname: SharedLogKVRenewalDue
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, store: prices}
            exp_annotations:
              summary: Store shop/prices has a certificate that must be renewed.
              runbook_url: docs/operations.md#sharedlogkvrenewaldue
    promql_expr_test: *alone-soon
