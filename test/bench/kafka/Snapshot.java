package org.apache.kafka.controller;

import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.record.Records;
import org.apache.kafka.common.record.UnalignedMemoryRecords;
import org.apache.kafka.common.record.UnalignedRecords;
import org.apache.kafka.common.utils.BufferSupplier;
import org.apache.kafka.common.utils.LogContext;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.writer.ImageWriterOptions;
import org.apache.kafka.image.writer.RaftSnapshotWriter;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.raft.KafkaRaftClient;
import org.apache.kafka.raft.internals.BatchMemoryPool;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.server.common.OffsetAndEpoch;
import org.apache.kafka.snapshot.RawSnapshotReader;
import org.apache.kafka.snapshot.RawSnapshotWriter;
import org.apache.kafka.snapshot.RecordsSnapshotReader;
import org.apache.kafka.snapshot.RecordsSnapshotWriter;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.util.function.Consumer;

/** A snapshot in memory, written and read by Kafka's own code with the settings of its Raft client. */
final class Snapshot implements RawSnapshotReader {
    private static final int BATCH_BYTES = KafkaRaftClient.MAX_BATCH_SIZE_BYTES;
    private static final int BATCH_RECORDS = 1024; // of Kafka's SnapshotEmitter

    private final ByteBuffer bytes;

    Snapshot(MetadataImage image) {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        write(image, part -> out.write(part.array(), part.arrayOffset() + part.position(), part.remaining()));
        bytes = ByteBuffer.wrap(out.toByteArray());
    }

    /** Writes an image and returns how many bytes that took. */
    static long write(MetadataImage image, Consumer<ByteBuffer> to) {
        Sink sink = new Sink(to);
        image.write(new RaftSnapshotWriter(new RecordsSnapshotWriter.Builder()
            .setMaxBatchSize(BATCH_BYTES)
            .setMemoryPool(new BatchMemoryPool(5, BATCH_BYTES))
            .setRawSnapshotWriter(sink)
            .build(MetadataRecordSerde.INSTANCE), BATCH_RECORDS), new ImageWriterOptions.Builder(image).build());
        return sink.size;
    }

    MetadataImage read() {
        MetadataDelta delta = new MetadataDelta(MetadataImage.EMPTY);
        try (RecordsSnapshotReader<ApiMessageAndVersion> reader = RecordsSnapshotReader.of(
            this, MetadataRecordSerde.INSTANCE, BufferSupplier.create(), BATCH_BYTES, true, new LogContext())) {
            reader.forEachRemaining(batch -> batch.records().forEach(record -> delta.replay(record.message())));
        }
        delta.finishSnapshot();
        return delta.apply(Cluster.PROVENANCE);
    }

    @Override
    public OffsetAndEpoch snapshotId() {
        return Cluster.PROVENANCE.snapshotId();
    }

    @Override
    public long sizeInBytes() {
        return bytes.limit();
    }

    @Override
    public UnalignedRecords slice(long position, int size) {
        throw new UnsupportedOperationException("no other node fetches it");
    }

    @Override
    public Records records() {
        return MemoryRecords.readableRecords(bytes.duplicate());
    }

    private static final class Sink implements RawSnapshotWriter {
        private final Consumer<ByteBuffer> to;
        private long size;
        private boolean frozen;

        Sink(Consumer<ByteBuffer> to) {
            this.to = to;
        }

        @Override
        public OffsetAndEpoch snapshotId() {
            return Cluster.PROVENANCE.snapshotId();
        }

        @Override
        public long sizeInBytes() {
            return size;
        }

        @Override
        public void append(MemoryRecords records) {
            size += records.sizeInBytes();
            to.accept(records.buffer());
        }

        @Override
        public void append(UnalignedMemoryRecords records) {
            throw new UnsupportedOperationException("it comes from no other node");
        }

        @Override
        public boolean isFrozen() {
            return frozen;
        }

        @Override
        public void freeze() {
            frozen = true;
        }

        @Override
        public void close() {
        }
    }
}
