# The cases for packaging/helm/skiff/files/alerts.yml. alerts_test.go turns them into the input of `promtool test rules`.
#
# A series has one value per minute, in promtool's notation, and a single number is a constant. Each series also gets the
# labels cluster and instance. A case replaces some series of the healthy cluster. No alert may fire up to the minute
# "quiet", and at "minute" only the alert "fires" must. Without "fires", no alert may fire up to "minute".
healthy:
  up{job="skiff-quorum"}: 1
  up{job="skiff-broker"}: 1
  kafka_controller_kafkacontroller_activecontrollercount: 1
  kafka_controller_kafkacontroller_offlinepartitionscount: 0
  kafka_controller_kafkacontroller_fencedbrokercount: 0
  kafka_controller_controllerstats_uncleanleaderelections_total: 2
  skiff_balancer_problems: 0
  skiff_mirror_problems{mirror="old"}: 0
  skiff_unwritable_brokers: 0
  skiff_quorum_voters: 3
  skiff_quorum_failure_tolerance: 1
  skiff_quorum_voters{instance="follower:1"}: 0
  skiff_quorum_failure_tolerance{instance="follower:1"}: 0
  skiff_quorum_change_in_progress: 0
  skiff_image_fault: 0
  skiff_raft_store_stalled: 0
  skiff_disk_low: 0
  skiff_history_failing: 0
  skiff_history_refused_total: 2
  skiff_snapshot_archive_failing: 0
  skiff_lineage_unconfirmed: 0
  skiff_handler_panics_total: 2
  kafka_server_replicamanager_underminisrpartitioncount: 0
  kafka_server_replicamanager_underreplicatedpartitions: 0
  kafka_log_logmanager_offlinelogdirectorycount: 0
  kafka_log_logcleanermanager_uncleanable_partitions_count: 0
  skiff_broker_fetch_failing_partitions: 0
  skiff_broker_metadata_frozen: 0
  skiff_broker_metadata_alarm: 0
  skiff_broker_handler_panics_total: 2
  skiff_broker_log_dir_capacity_bytes{dir="/data"}: 100000
  skiff_broker_log_dir_free_bytes{dir="/data"}: 50000-10x80 # full in three days
  skiff_broker_log_dir_reserve_bytes{dir="/data"}: 1000
  skiff_broker_log_dir_full{dir="/data"}: 0
  skiff_broker_oldest_transaction_age_seconds: 60
  skiff_broker_refusals_total{level="problem",reason="cannot accept connections"}: 3
  skiff_broker_refusals_total{level="note",reason="MESSAGE_TOO_LARGE"}: 0+9x60
  kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}: 100+1x80 # it grows with the traffic
  skiff_consumergroup_lag_seconds{consumergroup="g",topic="t"}: 5
  skiff_consumergroup_lag_unknown_partitions{consumergroup="g",topic="t"}: 0
  skiff_listener_authentication_failures_total{listener="SASL"}: 0+6x80
  skiff_tls_certificate_expiry_timestamp_seconds{listener="SASL"}: 2678400 # in 31 days
  skiff_tls_reload_failures_total{listener="SASL"}: 2

cases:
  - {name: a healthy cluster, minute: 80}
  - name: a restart of a broker
    minute: 20
    series:
      up{job="skiff-broker"}: 1 0 0 1x20
      kafka_controller_kafkacontroller_fencedbrokercount: 0 1 1 1 0x20
      kafka_server_replicamanager_underreplicatedpartitions: 0 9x6 0x20
      skiff_broker_fetch_failing_partitions: 0 9 0x20
      skiff_consumergroup_lag_unknown_partitions{consumergroup="g",topic="t"}: 0 9 0x20
  - {name: a quorum of one voter, minute: 10, series: {skiff_quorum_voters: 1, skiff_quorum_failure_tolerance: 0}}
  - name: a group that catches up
    minute: 30
    series:
      kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}: 9000-100x30
      skiff_consumergroup_lag_seconds{consumergroup="g",topic="t"}: 9000-100x30

  - {fires: SkiffProcessDown, quiet: 1, minute: 2, series: {'up{job="skiff-broker"}': 0}}
  - {fires: SkiffNoActiveController, minute: 1, series: {kafka_controller_kafkacontroller_activecontrollercount: 0}}
  - {fires: SkiffNoActiveController, minute: 1, series: {kafka_controller_kafkacontroller_activecontrollercount: _x1, 'up{job="skiff-quorum"}': 0}}
  - {fires: SkiffNoActiveController, minute: 1, series: {'kafka_controller_kafkacontroller_activecontrollercount{instance="follower:1"}': 1}}
  - {fires: SkiffQuorumWithoutSpareVoter, quiet: 4, minute: 5, series: {skiff_quorum_failure_tolerance: 0}}
  - {fires: SkiffQuorumChangeTakesLong, quiet: 14, minute: 15, series: {skiff_quorum_change_in_progress: 1}}
  - {fires: SkiffOfflinePartitions, minute: 1, series: {kafka_controller_kafkacontroller_offlinepartitionscount: 1}}
  - {fires: SkiffUnderMinISR, minute: 1, series: {kafka_server_replicamanager_underminisrpartitioncount: 1}}
  - {fires: SkiffUnderReplicated, quiet: 9, minute: 10, series: {kafka_server_replicamanager_underreplicatedpartitions: 1}}
  - {fires: SkiffReplicaFetchesFail, quiet: 4, minute: 5, series: {skiff_broker_fetch_failing_partitions: 1}}
  - {fires: SkiffBrokerFenced, quiet: 4, minute: 5, series: {kafka_controller_kafkacontroller_fencedbrokercount: 1}}
  - {fires: SkiffMetadataFault, minute: 1, series: {skiff_image_fault: 1}}
  - {fires: SkiffMetadataFault, minute: 1, series: {skiff_broker_metadata_frozen: 1}}
  - {fires: SkiffMetadataFault, minute: 1, series: {skiff_broker_metadata_alarm: 1}}
  - {fires: SkiffQuorumDiskStalled, minute: 1, series: {skiff_raft_store_stalled: 1}}
  - {fires: SkiffQuorumDiskLow, minute: 1, series: {skiff_disk_low: 1}}
  - {fires: SkiffHistoryFailing, quiet: 4, minute: 5, series: {skiff_history_failing: 1}}
  - {fires: SkiffHistoryRejected, minute: 1, series: {skiff_history_refused_total: 0 1}}
  - {fires: SkiffSnapshotArchiveFailing, quiet: 14, minute: 15, series: {skiff_snapshot_archive_failing: 1}}
  - {fires: SkiffRestoreUnconfirmed, quiet: 29, minute: 30, series: {skiff_lineage_unconfirmed: 1}}
  - {fires: SkiffLogDirOffline, minute: 1, series: {kafka_log_logmanager_offlinelogdirectorycount: 1}}
  - {fires: SkiffLogDirNearlyFull, quiet: 4, minute: 5, series: {'skiff_broker_log_dir_free_bytes{dir="/data"}': 9000}}
  - {fires: SkiffLogDirFullWithinADay, quiet: 60, minute: 61, series: {'skiff_broker_log_dir_free_bytes{dir="/data"}': 50000-40x61}}
  - {fires: SkiffBrokerUnwritable, minute: 1, series: {skiff_unwritable_brokers: 1}}
  - {fires: SkiffLogDirFull, minute: 1, series: {'skiff_broker_log_dir_full{dir="/data"}': 1}}
  - {fires: SkiffUncleanablePartitions, quiet: 4, minute: 5, series: {kafka_log_logcleanermanager_uncleanable_partitions_count: 1}}
  - {fires: SkiffConsumerLagGrows, quiet: 20, minute: 21, series: {'skiff_consumergroup_lag_seconds{consumergroup="g",topic="t"}': 0+60x21}}
  - name: the coordinator moves, with a gap
    fires: SkiffConsumerLagGrows
    quiet: 20
    minute: 21
    series:
      kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}: 0+10x10 stale
      skiff_consumergroup_lag_seconds{consumergroup="g",topic="t"}: 0+60x10 stale
      kafka_consumergroup_lag_sum{consumergroup="g",topic="t",instance="new:1"}: _x12 120+10x10
      skiff_consumergroup_lag_seconds{consumergroup="g",topic="t",instance="new:1"}: _x12 720+60x10
  - {fires: SkiffConsumerLagUnknown, quiet: 14, minute: 15, series: {'skiff_consumergroup_lag_unknown_partitions{consumergroup="g",topic="t"}': 1}}
  - {fires: SkiffTransactionOpenTooLong, quiet: 2, minute: 3, series: {skiff_broker_oldest_transaction_age_seconds: 900+60x3}}
  - {fires: SkiffBrokerRefuses, quiet: 10, minute: 11, series: {'skiff_broker_refusals_total{level="problem",reason="cannot accept connections"}': 0+1x11}}
  - {fires: SkiffHandlerPanicked, minute: 1, series: {skiff_handler_panics_total: 0 1}}
  - {fires: SkiffHandlerPanicked, minute: 1, series: {skiff_broker_handler_panics_total: 0 1}}
  - {fires: SkiffBalancerStuck, quiet: 14, minute: 15, series: {skiff_balancer_problems: 1}}
  - {fires: SkiffMirrorHasProblems, quiet: 4, minute: 5, series: {'skiff_mirror_problems{mirror="old"}': 1}}
  - {fires: SkiffUncleanElection, minute: 1, series: {kafka_controller_controllerstats_uncleanleaderelections_total: 0 1}}
  - {fires: SkiffManyFailedLogins, quiet: 10, minute: 15, series: {'skiff_listener_authentication_failures_total{listener="SASL"}': 0+120x15}}
  - {fires: SkiffCertificateExpiresSoon, quiet: 59, minute: 60, series: {'skiff_tls_certificate_expiry_timestamp_seconds{listener="SASL"}': 2505600}}
  - {fires: SkiffCertificateReloadFails, quiet: 10, minute: 11, series: {'skiff_tls_reload_failures_total{listener="SASL"}': 0+1x11}}
