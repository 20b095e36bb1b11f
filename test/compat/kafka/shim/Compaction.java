package shim;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.AlterConfigOp.OpType;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.test.TestUtils;

/** Rolls and compacts the only partition of __consumer_offsets, for the tests that load groups from a compacted log. */
final class Compaction {
    static final TopicPartition OFFSETS = new TopicPartition(Topic.GROUP_METADATA_TOPIC_NAME, 0);

    private static final String COMPACTIONS = "skiff_broker_log_compactions_total";
    private static final ConfigResource TOPIC = new ConfigResource(ConfigResource.Type.TOPIC, OFFSETS.topic());
    private static final ConfigResource ALL_BROKERS = new ConfigResource(ConfigResource.Type.BROKER, "");

    private final Broker broker;
    private long compactionsBefore;

    Compaction(Broker broker) {
        this.broker = broker;
    }

    /** A segment rolls only at an append, so a group of the shim commits an offset. The tests ignore the result. */
    Object roll() throws Exception {
        compactionsBefore = broker.metric(COMPACTIONS);
        try (Admin admin = Admin.create(broker.listeners.ownClientConfig())) {
            alter(admin, ALL_BROKERS, OpType.SET, "log.cleaner.backoff.ms", "100");
            alter(admin, TOPIC, OpType.SET, "min.cleanable.dirty.ratio", "0");
            alter(admin, TOPIC, OpType.SET, "segment.ms", "1");
            admin.alterConsumerGroupOffsets(Wire.USER, Map.of(OFFSETS, new OffsetAndMetadata(0))).all().get();
            alter(admin, TOPIC, OpType.DELETE, "segment.ms", null);
        }
        return null;
    }

    boolean awaitCleaned(long millis) throws InterruptedException {
        TestUtils.waitForCondition(() -> broker.metric(COMPACTIONS) > compactionsBefore,
            millis, "no log was compacted");
        return true;
    }

    private static void alter(Admin admin, ConfigResource resource, OpType type, String key, String value)
        throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(key, value), type);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
    }
}
