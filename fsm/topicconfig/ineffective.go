package topicconfig

import "math"

// Values of Key.NoEffect.
const (
	ownIndexes = "brokers choose the size of their index files"
	notTiered  = "there is no tiered storage"
)

// ineffective lists the Kafka topic configs that have no effect in Skiff. They are still validated, stored and
// described, because tools such as MirrorMaker copy all configs of a topic between clusters.
var ineffective = []Key{
	{
		Name: "errors.deadletterqueue.group.enable", Type: TypeBoolean, Default: "false",
		Doc: "Whether share groups may write undeliverable records to this topic.", NoEffect: noShareGroups,
	},
	{
		Name: "file.delete.delay.ms", ServerName: "log.segment.delete.delay.ms", Type: TypeLong, Default: "60000",
		Doc:      "How long a deleted segment stays on disk, in milliseconds.",
		NoEffect: "deleted segments leave the disk at once",
		min:      0, max: math.MaxInt64,
	},
	{
		Name: "index.interval.bytes", ServerName: "log.index.interval.bytes", Type: TypeInt, Default: "4096",
		Doc: "How many bytes of records lie between two index entries.", NoEffect: ownIndexes,
		min: 0, max: math.MaxInt32,
	},
	{
		Name: "local.retention.bytes", ServerName: "log.local.retention.bytes", Type: TypeLong, Default: "-2",
		Doc:      "How many bytes of a partition stay on the broker with tiered storage; -2 for retention.bytes.",
		NoEffect: notTiered,
		min:      -2, max: math.MaxInt64,
	},
	{
		Name: "local.retention.ms", ServerName: "log.local.retention.ms", Type: TypeLong, Default: "-2",
		Doc:      "How long records stay on the broker with tiered storage, in milliseconds; -2 for retention.ms.",
		NoEffect: notTiered,
		min:      -2, max: math.MaxInt64,
	},
	{
		Name: "preallocate", ServerName: "log.preallocate", Type: TypeBoolean, Default: "false",
		Doc: "Whether the file of a new segment is allocated at once.", NoEffect: "segments grow as they are written",
	},
	{
		Name: "remote.copy.lag.bytes", ServerName: "log.remote.copy.lag.bytes", Type: TypeLong, Default: "-1",
		Doc: "How many bytes may wait to be copied to tiered storage.", NoEffect: notTiered,
		min: -1, max: math.MaxInt64,
	},
	{
		Name: "remote.copy.lag.ms", ServerName: "log.remote.copy.lag.ms", Type: TypeLong, Default: "0",
		Doc: "How long a segment may wait to be copied to tiered storage, in milliseconds.", NoEffect: notTiered,
		min: -1, max: math.MaxInt64,
	},
	{
		Name: "remote.log.copy.disable", Type: TypeBoolean, Default: "false",
		Doc: "Whether copying to tiered storage is stopped.", NoEffect: notTiered,
	},
	{
		Name: "remote.log.delete.on.disable", Type: TypeBoolean, Default: "false",
		Doc: "Whether records in tiered storage are deleted when it is switched off.", NoEffect: notTiered,
	},
	{
		Name: "remote.storage.enable", Type: TypeBoolean, Default: "false",
		Doc: "Whether old segments move to tiered storage. Only false is accepted.", NoEffect: notTiered,
		refused: map[string]string{"true": notTiered + "; leave it out, or set it to false"},
	},
	{
		Name: "segment.index.bytes", ServerName: "log.index.size.max.bytes", Type: TypeInt, Default: "10485760",
		Doc: "The largest index file of a segment, in bytes.", NoEffect: ownIndexes,
		min: 4, max: math.MaxInt32,
	},
	{
		Name: "segment.jitter.ms", ServerName: "log.roll.jitter.ms", Type: TypeLong, Default: "0",
		Doc:      "The maximum random time subtracted from segment.ms, in milliseconds.",
		NoEffect: "segments roll on append, which already spreads the rolls over time",
		min:      0, max: math.MaxInt64,
	},
}

// removed lists the topic configs that Kafka 4 has removed.
var removed = []string{"message.downconversion.enable", "message.format.version", "message.timestamp.difference.max.ms"}
