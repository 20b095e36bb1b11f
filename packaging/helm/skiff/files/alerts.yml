# Prometheus alerting rules for Skiff. They expect the job names and the "cluster" label of
# docs/operate/monitoring.md.
# The annotation "command" is the first command to type. Replace its words in capitals.
groups:
  - name: skiff
    rules:
      - alert: SkiffProcessDown
        expr: up{job=~"skiff-quorum|skiff-broker"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot reach {{ $labels.instance }}. Check the process and its admin.listeners."
          command: skiff doctor
      - alert: SkiffNoActiveController
        expr: (sum by (cluster) (kafka_controller_kafkacontroller_activecontrollercount) or 0 * count by (cluster) (up{job="skiff-quorum"})) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster does not have exactly one active controller."
          command: skiff quorum status
      - alert: SkiffQuorumWithoutSpareVoter
        expr: skiff_quorum_failure_tolerance == 0 and skiff_quorum_voters > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The quorum stops if one more voter fails."
          command: skiff quorum status
      - alert: SkiffQuorumChangeTakesLong
        expr: max by (cluster) (skiff_quorum_change_in_progress) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A change of voters has been running for more than 15 minutes."
          command: skiff quorum status
      - alert: SkiffOfflinePartitions
        expr: max by (cluster) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader."
          command: skiff doctor
      - alert: SkiffUnderMinISR
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} reject writes with acks=all. Bring back the missing brokers."
          command: skiff doctor
      - alert: SkiffUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} have replicas that are not in sync."
          command: skiff doctor
      - alert: SkiffReplicaFetchesFail
        expr: skiff_broker_fetch_failing_partitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot copy {{ $value }} partitions from their leaders."
          command: skiff doctor
      - alert: SkiffBrokerFenced
        expr: max by (cluster) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced."
          command: skiff broker list
      - alert: SkiffBrokerUnwritable
        expr: max by (cluster) (skiff_unwritable_brokers) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} brokers have a full or hung log directory."
          command: skiff doctor
      - alert: SkiffMetadataFault
        expr: skiff_image_fault == 1 or skiff_broker_metadata_frozen == 1 or skiff_broker_metadata_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot apply the metadata log, or its metadata checksum is wrong. Read its log."
          command: skiff doctor
      - alert: SkiffQuorumDiskStalled
        expr: skiff_raft_store_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of quorum node {{ $labels.instance }} does not respond."
          command: skiff quorum status
      - alert: SkiffQuorumDiskLow
        expr: skiff_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of quorum node {{ $labels.instance }} is nearly full. Free disk space."
          command: skiff quorum status
      - alert: SkiffHistoryFailing
        expr: skiff_history_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its history directory. Check the disk."
          command: skiff doctor
      - alert: SkiffHistoryRejected
        expr: increase(skiff_history_refused_total[1h]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} received invalid history entries. The disk of another quorum node may be damaged."
          command: skiff doctor
      - alert: SkiffSnapshotArchiveFailing
        expr: skiff_snapshot_archive_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot archive snapshots. Save one by hand, then check snapshot.archive.dir."
          command: skiff snapshot save FILE
      - alert: SkiffRestoreUnconfirmed
        expr: max by (cluster) (skiff_lineage_unconfirmed) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The restored cluster rejects metadata changes. Check it, then run skiff quorum confirm."
          command: skiff doctor
      - alert: SkiffLogDirOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A log directory of {{ $labels.instance }} failed. Repair the disk and restart the broker."
          command: skiff doctor
      - alert: SkiffLogDirNearlyFull
        expr: skiff_broker_log_dir_free_bytes / skiff_broker_log_dir_capacity_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has less than 10% free space."
          command: skiff broker describe ID
      - alert: SkiffLogDirFullWithinADay
        expr: predict_linear(skiff_broker_log_dir_free_bytes[6h], 86400) < skiff_broker_log_dir_reserve_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At the rate of the last 6 hours, {{ $labels.dir }} on {{ $labels.instance }} will be full within a day."
          command: skiff broker describe ID
      - alert: SkiffLogDirFull
        expr: skiff_broker_log_dir_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} is full and refuses records. Lower retention.ms or delete a topic."
          command: skiff doctor
      - alert: SkiffUncleanablePartitions
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot compact {{ $value }} damaged partitions, so they keep growing. Read its log."
          command: skiff doctor
      - alert: SkiffConsumerLagGrows
        expr: | # max by and max_over_time keep the alert while the coordinator moves to another broker
          max by (cluster, consumergroup, topic) (max_over_time(skiff_consumergroup_lag_seconds[2m])) > 300
          and max by (cluster, consumergroup, topic) (delta(kafka_consumergroup_lag_sum[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}, and its lag grows. Delete the group if it is no longer used."
          command: skiff explain group GROUP
      - alert: SkiffConsumerLagUnknown
        expr: sum by (cluster) (skiff_consumergroup_lag_unknown_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The lag of {{ $value }} committed offsets is unknown, because their coordinators get no response from the leaders."
          command: skiff doctor
      - alert: SkiffTransactionOpenTooLong
        expr: skiff_broker_oldest_transaction_age_seconds > 900 # transaction.max.timeout.ms
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "An open transaction on {{ $labels.instance }} blocks read_committed consumers and compaction."
          command: skiff doctor
      - alert: SkiffBrokerRefuses
        expr: increase(skiff_broker_refusals_total{level="problem"}[6m]) > 0 # retention runs every 5 minutes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing clients or failing a task: {{ $labels.reason }}."
          command: skiff doctor
      - alert: SkiffHandlerPanicked
        expr: increase(skiff_handler_panics_total[1h]) > 0 or increase(skiff_broker_handler_panics_total[1h]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "A request hit a bug on {{ $labels.instance }}. Please report the stack trace from its log, with a debug bundle."
          command: skiff debug bundle
      - alert: SkiffUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[1h]) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "An unclean leader election may have lost acknowledged records."
          command: skiff history --since 1h
      - alert: SkiffBalancerStuck
        expr: max by (cluster) (skiff_balancer_problems) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The balancer cannot remove a broker, replace a dead one, or relieve a full directory."
          command: skiff balance status
      - alert: SkiffMirrorHasProblems
        expr: sum by (cluster, mirror) (skiff_mirror_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} cannot copy everything, or its source has deleted records before they were copied."
          command: skiff mirror status
      - alert: SkiffManyFailedLogins
        expr: sum by (cluster, listener) (rate(skiff_listener_authentication_failures_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than one login per second fails on {{ $labels.listener }}. Check whether a password has changed. The audit log of the brokers has the addresses."
          command: skiff history --since 1h
      - alert: SkiffCertificateExpiresSoon
        expr: skiff_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within 30 days. Renew it."
          command: skiff pki show
      - alert: SkiffCertificateReloadFails
        expr: increase(skiff_tls_reload_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects its new certificate files, and may not start again. Read its log."
          command: skiff doctor
