package org.apache.kafka.controller;

import org.apache.kafka.common.metadata.BrokerRegistrationChangeRecord;
import org.apache.kafka.common.metadata.PartitionChangeRecord;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.metadata.BrokerRegistrationFencingChange;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.Level;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.Setup;
import org.openjdk.jmh.annotations.State;

import java.util.ArrayList;
import java.util.List;

/** Benchmarks the operations on the metadata image that every Kafka node performs. */
public class ImageBenchmark {
    /** A thousand ISR changes, all based on the same image. Also measures the heap size of that image. */
    @State(Scope.Benchmark)
    public static class Changes extends Cluster {
        MetadataImage image;
        PartitionChangeRecord[] records = new PartitionChangeRecord[1000];
        int next;

        @Setup
        public void make() {
            brokers = 12;
            long before = Measured.heap();
            // Load the image from a snapshot, as a restarted node does, so that it shares no objects with the records.
            image = new Snapshot(image()).read();
            Measured.heapPerPartition = (double) (Measured.heap() - before) / topics / partitions;
            for (int i = 0; i < records.length; i++) {
                int t = i * (topics / records.length);
                records[i] = new PartitionChangeRecord().setTopicId(topic(t)).setPartitionId(0).setIsr(replicas(t, 0).subList(0, 2));
            }
        }

        PartitionChangeRecord next() {
            return records[next++ % records.length];
        }
    }

    /** Applies one ISR change and builds a new image. */
    @Benchmark
    public MetadataImage changeIsr(Changes changes) {
        MetadataDelta delta = new MetadataDelta(changes.image);
        delta.replay(changes.next());
        return delta.apply(Cluster.PROVENANCE);
    }

    /** The records for the failure of a broker that led a tenth of the partitions and followed two tenths. */
    @State(Scope.Benchmark)
    public static class Loss extends Cluster {
        MetadataImage image;
        List<ApiMessage> records = new ArrayList<>();

        @Setup
        public void make() {
            image = image();
            for (int t = 0; t < topics; t++) {
                for (int p = 0; p < partitions; p++) {
                    List<Integer> isr = new ArrayList<>(replicas(t, p));
                    boolean led = isr.get(0) == LOST;
                    if (isr.remove((Integer) LOST)) {
                        PartitionChangeRecord change = new PartitionChangeRecord().setTopicId(topic(t)).setPartitionId(p).setIsr(isr);
                        records.add(led ? change.setLeader(isr.get(0)) : change);
                    }
                }
            }
            records.add(new BrokerRegistrationChangeRecord().setBrokerId(LOST).setBrokerEpoch(LOST)
                .setFenced(BrokerRegistrationFencingChange.FENCE.value()));
        }
    }

    /** Applies all records of the failure in one delta, which is Kafka's best case. */
    @Benchmark
    public MetadataImage followLoss(Loss loss) {
        MetadataDelta delta = new MetadataDelta(loss.image);
        loss.records.forEach(delta::replay);
        return delta.apply(Cluster.PROVENANCE);
    }

    @State(Scope.Benchmark)
    public static class Stored extends Cluster {
        MetadataImage image;
        Snapshot snapshot;

        @Setup
        public void make() {
            brokers = 12;
            image = image();
            snapshot = new Snapshot(image);
            if (!snapshot.read().equals(image)) {
                throw new IllegalStateException("the snapshot does not match the image");
            }
        }

        @Setup(Level.Invocation)
        public void cleanHeap() {
            Measured.cleanHeap();
        }
    }

    /** Writes a snapshot and discards the bytes. */
    @Benchmark
    public long writeSnapshot(Stored stored) {
        return Snapshot.write(stored.image, bytes -> { });
    }

    /** Reads an image from a snapshot. */
    @Benchmark
    public MetadataImage readSnapshot(Stored stored) {
        return stored.snapshot.read();
    }
}
