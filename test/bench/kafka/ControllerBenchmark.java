package org.apache.kafka.controller;

import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.config.TopicConfig;
import org.apache.kafka.common.message.BrokerHeartbeatRequestData;
import org.apache.kafka.common.metadata.BrokerRegistrationChangeRecord;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.PartitionChangeRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.utils.LogContext;
import org.apache.kafka.metadata.BrokerHeartbeatReply;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.server.config.ServerTopicConfigSynonyms;
import org.apache.kafka.timeline.SnapshotRegistry;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.Level;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.Setup;
import org.openjdk.jmh.annotations.State;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** Benchmarks Kafka's active controller, without its event queue and its log. */
public class ControllerBenchmark {
    /** The part of QuorumController that manages brokers and partitions. Its state is separate from the image. */
    @State(Scope.Benchmark)
    public static class Controller extends Cluster {
        final SnapshotRegistry registry = new SnapshotRegistry(new LogContext());
        final FeatureControlManager features = new FeatureControlManager.Builder().setSnapshotRegistry(registry).build();
        final ClusterControlManager cluster = new ClusterControlManager.Builder().setSnapshotRegistry(registry)
            .setFeatureControlManager(features).setBrokerShutdownHandler((broker, clean, records) -> { }).build();
        final ReplicationControlManager replication = new ReplicationControlManager.Builder().setSnapshotRegistry(registry)
            .setFeatureControl(features).setClusterControl(cluster).setConfigurationControl(configuration()).build();
        final BrokerHeartbeatRequestData heartbeat = new BrokerHeartbeatRequestData().setBrokerId(1).setBrokerEpoch(1)
            .setCurrentMetadataOffset(1_000_000);
        long offset;

        private ConfigurationControlManager configuration() {
            ConfigDef topic = new ConfigDef()
                .define(TopicConfig.MIN_IN_SYNC_REPLICAS_CONFIG, ConfigDef.Type.INT, 1, ConfigDef.Importance.MEDIUM, "")
                .define(TopicConfig.UNCLEAN_LEADER_ELECTION_ENABLE_CONFIG, ConfigDef.Type.BOOLEAN, false, ConfigDef.Importance.MEDIUM, "");
            return new ConfigurationControlManager.Builder().setSnapshotRegistry(registry).setFeatureControl(features)
                .setKafkaConfigSchema(new KafkaConfigSchema(
                    Map.of(ConfigResource.Type.TOPIC, topic), ServerTopicConfigSynonyms.ALL_TOPIC_CONFIG_SYNONYMS))
                .build();
        }

        @Setup
        public void make() {
            long before = Measured.heap();
            records(this::replay);
            Measured.heapPerPartition = (double) (Measured.heap() - before) / topics / partitions;
            cluster.activate();
            registry.idempotentCreateSnapshot(0);
        }

        void replay(ApiMessage record) {
            offset++;
            if (record instanceof PartitionChangeRecord r) {
                replication.replay(r);
            } else if (record instanceof PartitionRecord r) {
                replication.replay(r);
            } else if (record instanceof TopicRecord r) {
                replication.replay(r);
            } else if (record instanceof BrokerRegistrationChangeRecord r) {
                cluster.replay(r);
            } else if (record instanceof RegisterBrokerRecord r) {
                cluster.replay(r, offset);
            } else {
                features.replay((FeatureLevelRecord) record);
            }
        }
    }

    /** A controller in which the failed broker recovers between iterations. */
    @State(Scope.Benchmark)
    public static class Restored extends Controller {
        @Setup(Level.Invocation)
        public void bringBackTheBroker() {
            Measured.leaveOut(() -> registry.revertToSnapshot(0));
            Measured.cleanHeap();
        }
    }

    /**
     * Handles the failure of a broker that leads a tenth of the partitions and follows two tenths, and replays the records into
     * the controller's state, as Kafka does before they are committed.
     */
    @Benchmark
    public int loseBroker(Restored controller) {
        List<ApiMessageAndVersion> records = new ArrayList<>();
        controller.replication.handleBrokerFenced(Cluster.LOST, records);
        records.forEach(record -> controller.replay(record.message()));
        if (controller.replication.brokersToIsrs().hasLeaderships(Cluster.LOST)) {
            throw new IllegalStateException("the lost broker still leads");
        }
        return records.size();
    }

    /** A heartbeat that changes nothing. */
    @Benchmark
    public BrokerHeartbeatReply heartbeat(Controller controller) {
        BrokerHeartbeatRequestData request = controller.heartbeat;
        controller.cluster.trackBrokerHeartbeat(request.brokerId(), request.brokerEpoch());
        return controller.replication.processBrokerHeartbeat(
            request, controller.cluster.registerBrokerRecordOffset(request.brokerId()).getAsLong()).response();
    }
}
