package shim;

import static shim.Facade.UNKNOWN;

import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.Optional;
import kafka.cluster.Partition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.DescribeLogDirsRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.DescribeLogDirsRequest;
import org.apache.kafka.common.requests.DescribeLogDirsResponse;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.requests.ListOffsetsResponse;
import org.apache.kafka.server.HostedPartition;
import org.apache.kafka.storage.internals.log.LogCleaner;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/** Imitates a broker's partitions and logs with DescribeLogDirs and ListOffsets requests. */
final class Replicas {
    private final Broker broker;
    private final Compaction compaction;

    Replicas(Broker broker) {
        this.broker = broker;
        compaction = new Compaction(broker);
    }

    Object replicaManager(String method, Object[] args) throws Exception {
        return switch (method) {
            case "onlinePartition" -> Option.apply(partition((TopicPartition) args[0]));
            case "getPartition" -> partition((TopicPartition) args[0]) == null
                ? new HostedPartition.None<>() : new HostedPartition.Online<>(partition((TopicPartition) args[0]));
            case "localLog" -> Option.apply(log((TopicPartition) args[0]));
            case "metadataCache", "logManager" -> broker.call(method, args);
            default -> UNKNOWN;
        };
    }

    Object logManager(String method, Object[] args) throws Exception {
        return switch (method) {
            case "getLog" -> Optional.ofNullable(log((TopicPartition) args[0]));
            case "cleaner" -> Facade.of(LogCleaner.class,
                (call, with) -> call.equals("awaitCleaned") ? compaction.awaitCleaned((long) with[2]) : UNKNOWN);
            case "liveLogDirs" -> List.of(); // the harness would look for Kafka's checkpoint files there
            default -> UNKNOWN;
        };
    }

    /** Returns null if the broker has no such replica. */
    private Partition partition(TopicPartition name) throws Exception {
        var state = broker.metadata.partition(name).orElse(null);
        UnifiedLog log = log(name);
        if (state == null || log == null) {
            return null;
        }
        boolean leads = state.leaderId() == broker.id;
        return Facade.of(Partition.class, (method, args) -> switch (method) {
            case "isLeader" -> leads;
            case "leaderReplicaIdOpt" -> Option.apply(state.leaderId() < 0 ? null : state.leaderId());
            case "getLeaderEpoch" -> state.leaderEpoch();
            case "leaderLogIfLocal" -> Option.apply(leads ? log : null);
            default -> UNKNOWN;
        });
    }

    /** Returns null if the broker has no such log. */
    private UnifiedLog log(TopicPartition name) throws Exception {
        if (!broker.isAlive() || logDir(name).isEmpty()) {
            return null;
        }
        return Facade.of(UnifiedLog.class, (method, args) -> switch (method) {
            case "logStartOffset" -> offset(name, ListOffsetsRequest.EARLIEST_TIMESTAMP);
            case "logEndOffset" -> offset(name, ListOffsetsRequest.LATEST_TIMESTAMP);
            case "roll" -> name.equals(Compaction.OFFSETS) ? compaction.roll() : UNKNOWN;
            case "dir" -> new File(logDir(name).orElseThrow(), name.toString());
            default -> UNKNOWN;
        });
    }

    private Optional<String> logDir(TopicPartition name) throws IOException {
        var request = new DescribeLogDirsRequest.Builder(new DescribeLogDirsRequestData().setTopics(null)).build();
        for (var directory : broker.ask(request, DescribeLogDirsResponse.class).data().results()) {
            for (var topic : directory.topics()) {
                for (var partition : topic.partitions()) {
                    if (name.equals(new TopicPartition(topic.name(), partition.partitionIndex()))) {
                        return Optional.of(directory.logDir());
                    }
                }
            }
        }
        return Optional.empty();
    }

    /** A follower also responds to the debugging replica id, and the latest offset is then the log end offset. */
    private long offset(TopicPartition name, long timestamp) throws IOException {
        var partition = new ListOffsetsPartition().setPartitionIndex(name.partition()).setTimestamp(timestamp);
        var topic = new ListOffsetsTopic().setName(name.topic()).setPartitions(List.of(partition));
        var request = ListOffsetsRequest.Builder
            .forReplica(ApiKeys.LIST_OFFSETS.latestVersion(), ListOffsetsRequest.DEBUGGING_REPLICA_ID)
            .setTargetTimes(List.of(topic)).build();
        var result = broker.ask(request, ListOffsetsResponse.class).topics().get(0).partitions().get(0);
        Errors.forCode(result.errorCode()).maybeThrow();
        return result.offset();
    }
}
