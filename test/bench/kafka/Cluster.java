package org.apache.kafka.controller;

import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.PartitionRecord;
import org.apache.kafka.common.metadata.RegisterBrokerRecord;
import org.apache.kafka.common.metadata.TopicRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.server.common.MetadataVersion;
import org.openjdk.jmh.annotations.Param;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.State;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.UUID;
import java.util.function.Consumer;
import java.util.stream.IntStream;

/**
 * A cluster of topics x partitions with three replicas each, spread over its brokers like the one that Skiff's benchmarks
 * make. Every broker has one log directory.
 */
@State(Scope.Benchmark)
public class Cluster {
    static final MetadataProvenance PROVENANCE = new MetadataProvenance(1_000_000, 1, 0, true);

    /** The broker that fails in some benchmarks. It leads a tenth of the partitions and follows two tenths. */
    static final int LOST = 9;

    @Param("10000")
    public int topics;
    @Param("100")
    public int partitions;
    /** Whether a partition names the directory of each replica, as it does when Kafka's controller has made it. */
    @Param("true")
    public boolean directories;

    int brokers = 10;

    Uuid topic(int t) {
        return uuid(name(t));
    }

    private static String name(int t) {
        return "topic-%07d".formatted(t);
    }

    private static Uuid directory(int broker) {
        return uuid("directory-" + broker);
    }

    /** Returns a deterministic UUID that is distributed like a random one, so that hash tables behave realistically. */
    private static Uuid uuid(String name) {
        UUID hash = UUID.nameUUIDFromBytes(name.getBytes(StandardCharsets.UTF_8));
        return new Uuid(hash.getMostSignificantBits(), hash.getLeastSignificantBits());
    }

    /** The brokers that partition p of topic t is on; the first leads it. */
    List<Integer> replicas(int t, int p) {
        int i = t * partitions + p;
        return List.of(i % brokers, (i + 1) % brokers, (i + 2) % brokers);
    }

    /** Emits the cluster's metadata records in log order. */
    void records(Consumer<ApiMessage> log) {
        log.accept(new FeatureLevelRecord().setName(MetadataVersion.FEATURE_NAME)
            .setFeatureLevel(MetadataVersion.latestProduction().featureLevel()));
        for (int b = 0; b < brokers; b++) {
            log.accept(new RegisterBrokerRecord().setBrokerId(b).setBrokerEpoch(b).setIncarnationId(directory(b))
                .setLogDirs(List.of(directory(b))).setFenced(false));
        }
        List<Uuid> places = IntStream.range(0, brokers).mapToObj(Cluster::directory).toList();
        for (int t = 0; t < topics; t++) {
            Uuid topic = topic(t);
            log.accept(new TopicRecord().setName(name(t)).setTopicId(topic));
            for (int p = 0; p < partitions; p++) {
                List<Integer> replicas = replicas(t, p);
                log.accept(new PartitionRecord().setTopicId(topic).setPartitionId(p).setReplicas(replicas).setIsr(replicas)
                    .setDirectories(directories ? replicas.stream().map(places::get).toList() : List.of())
                    .setLeader(replicas.get(0)).setLeaderEpoch(0).setPartitionEpoch(0));
            }
        }
    }

    MetadataImage image() {
        MetadataDelta delta = new MetadataDelta(MetadataImage.EMPTY);
        records(delta::replay);
        return delta.apply(PROVENANCE);
    }
}
