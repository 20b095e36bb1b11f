package main

import (
	"slices"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// The systems. Most sides have the name of their system.
const (
	skiff  = "skiff"
	kafka  = "kafka"
	limit  = "limit"
	before = "before"
)

const (
	replicas = 3
	// fewPartitions is the default size of a load's topic.
	fewPartitions  = 12
	manyPartitions = 1000
	recordBytes    = 1 << 10
)

// suite is a set of loads, and the table that compares their results.
type suite struct {
	name   string
	rounds int
	// ownDisks gives each broker its own file system, so that its syncs do not wait for the data of the others.
	ownDisks bool
	// faults is true if each load is a fault, and has no workload.
	faults bool
	loads  []load
	rows   []row
	// panels are the rows of the suite's chart, if it has one.
	panels []panel
}

// load is a workload, and the sides that take turns at it.
type load struct {
	name, title string
	work        workload
	fault       fault
	sides       []side
	// partitions is the size of the topic; 0 means fewPartitions.
	partitions int
	// filled topics get their records once, before the first turn.
	filled    bool
	needsJars bool
	// codec compresses the batches of the light client.
	codec recordbatch.Codec
}

// side is a system with the settings of a topic.
type side struct {
	name, system string
	durable      bool
	// partitions replaces the load's value.
	partitions int
	// stateFlush is the flush.messages of __transaction_state, or empty to keep it.
	stateFlush string
}

// sidesOn returns the load's sides on the given systems. The earlier Skiff gets a copy of each side of Skiff.
func (l load) sidesOn(systems []string) (sides []side) {
	for _, s := range l.sides {
		if slices.Contains(systems, s.system) {
			sides = append(sides, s)
		}
		if s.system == skiff && slices.Contains(systems, before) {
			s.name, s.system = earlier(s.name), before
			sides = append(sides, s)
		}
	}
	return sides
}

// earlier returns the name of a side's copy on the earlier Skiff.
func earlier(side string) string { return side + "-" + before }

var (
	onSkiff   = side{name: skiff, system: skiff}
	onKafka   = side{name: kafka, system: kafka}
	onDurable = side{name: "durable", system: skiff, durable: true}

	withKafka        = []side{onSkiff, onKafka}
	withLimit        = []side{onSkiff, onKafka, {name: limit, system: limit}}
	durableWithKafka = []side{onDurable, onKafka}
	durableWithSkiff = []side{onDurable, onSkiff}
)

var suites = []*suite{brokersSuite, durableSuite, transactionsSuite, failuresSuite}

var brokersSuite = &suite{
	name: "brokers", rounds: 3,
	loads: []load{
		{name: "produce-256k", title: "Produce 256 KiB batches", work: produce(256 << 10), sides: withLimit},
		{name: "produce-lz4", title: "Produce JSON with lz4", work: produce(64 << 10), sides: withKafka, codec: recordbatch.CodecLZ4},
		{name: "produce-zstd", title: "Produce JSON with zstd", work: produce(64 << 10), sides: withKafka, codec: recordbatch.CodecZstd},
		{name: "produce-16k", title: "Produce 16 KiB batches", work: produce(16 << 10), sides: withLimit},
		{name: "produce-1k", title: "Produce 1 KiB batches", work: produce(recordBytes), sides: withLimit},
		{name: "produce-wide", title: "Produce 1 KiB batches to 1,000 partitions", work: produce(recordBytes), sides: withLimit, partitions: manyPartitions},
		{name: "one-record", title: "Produce one record at a time", work: waitingProducers(1), sides: withLimit},
		{name: "produce-franz", title: "Produce with franz-go", work: produceWithFranz, sides: withKafka},
		{name: "produce-java", title: "Produce with Kafka's tool", work: produceWithJava, sides: withKafka, needsJars: true},
		{name: "latency", title: "Produce 2,000 records/s with franz-go", work: paced(2000), sides: withKafka},
		{name: "consume", title: "Consume", work: consume(readUncommitted), sides: withLimit, filled: true},
		{name: "consume-committed", title: "Consume with read_committed", work: consume(readCommitted), sides: withLimit, filled: true},
		{name: "consume-franz", title: "Consume with franz-go", work: consumeWithFranz, sides: withKafka, filled: true},
		{name: "consume-java", title: "Consume with Kafka's tool", work: consumeWithJava, sides: withKafka, filled: true, needsJars: true},
		{name: "tail", title: "Produce and consume 500 records/s with franz-go", work: tailed(500), sides: []side{
			{name: "1000-partitions", system: skiff, partitions: manyPartitions}, {name: "12-partitions", system: skiff},
		}},
	},
	rows: slices.Concat(
		throughputRows("produce-256k"), kafkaRows("produce-lz4"), kafkaRows("produce-zstd"),
		throughputRows("produce-16k"), throughputRows("produce-1k"), throughputRows("produce-wide"),
		[]row{
			{load: "produce-wide", unit: residentMB, of: skiff, base: kafka},
			{load: "one-record", unit: recordsPerSecond, of: skiff, base: kafka},
			{load: "one-record", unit: cpuPerRecord, of: skiff, base: kafka},
			{load: "one-record", unit: cpuPerRecord, of: skiff, base: limit},
			{load: "produce-franz", unit: mbPerSecond, of: skiff, base: kafka},
			{load: "produce-franz", unit: cpuPerGB, of: skiff, base: kafka},
			{load: "produce-java", unit: mbPerSecond, of: skiff, base: kafka},
			{load: "produce-java", unit: cpuPerGB, of: skiff, base: kafka},
			{load: "latency", unit: p50, of: skiff, base: kafka},
			{load: "latency", unit: p99, of: skiff, base: kafka},
			{load: "latency", unit: cpuPerRecord, of: skiff, base: kafka},
		},
		throughputRows("consume"), throughputRows("consume-committed"),
		kafkaRows("consume-franz"), kafkaRows("consume-java"),
		[]row{{load: "tail", unit: cpuPerRecord, of: "1000-partitions", base: "12-partitions"}},
	),
	panels: []panel{
		{"Produce 256 KiB batches", "produce-256k", mbPerSecond}, {"Server CPU for that", "produce-256k", cpuPerGB},
		{"Produce 16 KiB batches", "produce-16k", mbPerSecond}, {"Server CPU for that", "produce-16k", cpuPerGB},
		{"Consume", "consume", mbPerSecond}, {"Server CPU for that", "consume", cpuPerGB},
		{"Produce to 1,000 partitions", "produce-wide", mbPerSecond}, {"Memory of all servers", "produce-wide", residentMB},
		{"Median produce latency", "latency", p50}, {"Slowest 1 % of produce requests", "latency", p99},
	},
}

// throughputRows compares a load with Kafka and the limit.
func throughputRows(load string) []row {
	return append(kafkaRows(load), row{load: load, unit: cpuPerGB, of: skiff, base: limit})
}

func kafkaRows(load string) []row {
	return []row{
		{load: load, unit: mbPerSecond, of: skiff, base: kafka},
		{load: load, unit: cpuPerGB, of: skiff, base: kafka},
	}
}

// durableSuite compares topics with flush.messages=1 to topics without it. Kafka never waits for the disk.
var durableSuite = &suite{
	name: "durable", rounds: 6, ownDisks: true,
	loads: []load{
		{name: "produce-16k", title: "16 KiB batches", work: produce(16 << 10), sides: durableWithKafka},
		{name: "producers-48", title: "48 producers that wait for each record", work: waitingProducers(48), sides: durableWithKafka},
		{name: "produce-wide", title: "1 KiB batches to 1,000 partitions", work: produce(recordBytes), sides: durableWithKafka, partitions: manyPartitions},
		{name: "slow-wide", title: "1,600 records/s to 1,000 partitions", work: paced(1600), sides: durableWithSkiff, partitions: manyPartitions},
		{name: "produce-256k", title: "256 KiB batches", work: produce(256 << 10), sides: durableWithKafka},
		{name: "one-record", title: "One record at a time", work: waitingProducers(1), sides: durableWithSkiff},
		{name: "beside-100", title: "Another topic, 100 records/s each", work: beside(100), sides: durableWithSkiff},
		{name: "beside-2000", title: "Another topic, 2,000 records/s each", work: beside(2000), sides: durableWithSkiff},
	},
	rows: []row{
		{load: "produce-16k", unit: mbPerSecond, of: "durable", base: kafka},
		{load: "producers-48", unit: recordsPerSecond, of: "durable", base: kafka},
		{load: "produce-wide", unit: mbPerSecond, of: "durable", base: kafka},
		{load: "produce-wide", unit: diskRequests, of: "durable"},
		{load: "slow-wide", unit: p50, of: "durable", base: skiff},
		{load: "slow-wide", unit: diskRequests, of: "durable"},
		{load: "produce-256k", unit: mbPerSecond, of: "durable", base: kafka},
		{load: "produce-256k", unit: writtenPerByte, of: "durable"},
		{load: "one-record", unit: p50, of: "durable", base: skiff},
		{load: "beside-100", unit: p99, of: "durable", base: skiff},
		{load: "beside-2000", unit: p99, of: "durable", base: skiff},
	},
}

// flushSides run with and without a flush of every write to __transaction_state. Skiff flushes by default, and Kafka
// does not.
var flushSides = []side{
	{name: skiff, system: skiff, stateFlush: never}, {name: kafka, system: kafka, stateFlush: never},
	{name: "skiff-flush", system: skiff, stateFlush: "1"}, {name: "kafka-flush", system: kafka, stateFlush: "1"},
}

// never is the default of flush.messages.
const never = "9223372036854775807"

var transactionsSuite = &suite{
	name: "transactions", rounds: 3,
	loads: []load{
		{name: "transactions-32", title: "32 producers", work: transactions(32), sides: flushSides},
		{name: "transactions-1", title: "1 producer", work: transactions(1), sides: flushSides},
	},
	rows: slices.Concat(transactionRows("transactions-32"), transactionRows("transactions-1")),
}

func transactionRows(load string) []row {
	return []row{
		{load: load, unit: recordsPerSecond, of: skiff, base: kafka},
		{load: load, unit: cpuPerRecord, of: skiff, base: kafka},
		{load: load, unit: recordsPerSecond, of: "skiff-flush", base: "kafka-flush"},
		{load: load, unit: cpuPerRecord, of: "skiff-flush", base: "kafka-flush"},
		{load: load, unit: recordsPerSecond, of: "skiff-flush", base: kafka},
		{load: load, unit: cpuPerRecord, of: "skiff-flush", base: kafka},
	}
}
