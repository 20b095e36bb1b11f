# Prometheus alerting rules for Skiff. They expect the job names and the "cluster" label from monitoring.md.
groups:
  - name: skiff
    rules:
      - alert: SkiffProcessDown
        expr: up{job=~"skiff-quorum|skiff-broker"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot reach {{ $labels.instance }}. Check the process and its admin.listeners."
      - alert: SkiffNoActiveController
        expr: (sum by (cluster) (kafka_controller_kafkacontroller_activecontrollercount) or 0 * count by (cluster) (up{job="skiff-quorum"})) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster does not have exactly one active controller. Run skiff quorum status."
      - alert: SkiffOfflinePartitions
        expr: max by (cluster) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader. Run skiff explain on one of them."
      - alert: SkiffUnderMinISR
        expr: kafka_server_replicamanager_underminisrpartitioncount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} reject writes with acks=all. Bring back the missing brokers."
      - alert: SkiffUnderReplicated
        expr: kafka_server_replicamanager_underreplicatedpartitions > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} have replicas that are not in sync."
      - alert: SkiffBrokerFenced
        expr: max by (cluster) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers are fenced. Run skiff explain broker ID."
      - alert: SkiffMetadataFault
        expr: skiff_image_fault == 1 or skiff_broker_metadata_frozen == 1 or skiff_broker_metadata_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot apply the metadata log, or its metadata checksum is wrong. Read its log."
      - alert: SkiffQuorumDiskStalled
        expr: skiff_raft_store_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of quorum node {{ $labels.instance }} does not respond."
      - alert: SkiffQuorumDiskLow
        expr: skiff_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of quorum node {{ $labels.instance }} is nearly full. Free disk space."
      - alert: SkiffHistoryFailing
        expr: skiff_history_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its history directory. Check the disk."
      - alert: SkiffHistoryRejected
        expr: increase(skiff_history_refused_total[1h]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} received invalid history entries. The disk of another quorum node may be damaged."
      - alert: SkiffSnapshotArchiveFailing
        expr: skiff_snapshot_archive_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot archive snapshots. Check snapshot.archive.dir."
      - alert: SkiffRestoreUnconfirmed
        expr: max by (cluster) (skiff_lineage_unconfirmed) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The restored cluster rejects metadata changes. Check it, then run skiff quorum confirm."
      - alert: SkiffLogDirOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A log directory of {{ $labels.instance }} failed. Repair the disk and restart the broker."
      - alert: SkiffLogDirNearlyFull
        expr: skiff_broker_log_dir_free_bytes / skiff_broker_log_dir_capacity_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has less than 10% free space."
      - alert: SkiffLogDirFull
        expr: skiff_broker_log_dir_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} is full and refuses records. Lower retention.ms or delete a topic."
      - alert: SkiffUncleanablePartitions
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot compact {{ $value }} damaged partitions, so they keep growing. Read its log."
      - alert: SkiffTransactionOpenTooLong
        expr: skiff_broker_oldest_transaction_age_seconds > 900 # transaction.max.timeout.ms
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "An open transaction on {{ $labels.instance }} blocks read_committed consumers and compaction. Run skiff doctor."
      - alert: SkiffTransactionalIDsNearlyFull
        expr: skiff_broker_transactional_id_bytes / skiff_broker_transactional_id_limit_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon refuse new transactional ids. Lower transactional.id.expiration.ms."
      - alert: SkiffHandlerPanicked
        expr: increase(skiff_handler_panics_total[1h]) > 0 or increase(skiff_broker_handler_panics_total[1h]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "A request hit a bug on {{ $labels.instance }}. Please report the stack trace from its log."
      - alert: SkiffUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total[1h]) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "An unclean leader election may have lost acknowledged records. Run skiff history."
      - alert: SkiffCertificateExpiresSoon
        expr: skiff_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} expires within 30 days. Renew it."
      - alert: SkiffCertificateReloadFails
        expr: increase(skiff_tls_reload_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects its new certificate files, and may not start again. Read its log."
