package stray

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	// infoFile describes a stray and is stored in its directory. It is valid only if the name in it matches the
	// directory.
	infoFile  = "stray"
	infoMagic = "SBSY"
	// infoFormat is the version that is written; a file of a newer one is not read.
	infoFormat = 1
	// infoBytesMax bounds the file: a topic has at most a few dozen configs.
	infoBytesMax = 1 << 20
)

// Topic describes a stray's topic at the time when the replica became a stray. It is zero if the topic was unknown.
type Topic struct {
	Name string
	// Partitions is the topic's partition count.
	Partitions int32
	// ReplicationFactor is the number of replicas of this partition.
	ReplicationFactor int32
	// Configs is sorted by key.
	Configs []fsm.ConfigEntry
}

// TopicOf describes a partition's topic. It returns the zero Topic if img is nil or does not have the topic.
func TopicOf(img *fsm.Image, id fsm.PartitionID) Topic {
	if img == nil {
		return Topic{}
	}
	t, ok := img.Topic(id.Topic)
	if !ok {
		return Topic{}
	}
	out := Topic{Name: t.Name(), Partitions: t.NumPartitions(), Configs: img.Configs(fsm.TopicResource(t.Name()))}
	if p, ok := t.Partition(id.Partition); ok {
		out.ReplicationFactor = int32(len(p.Replicas))
	}
	return out
}

// infoJSON is the payload of infoFile.
type infoJSON struct {
	TopicID           string       `json:"topic_id"`
	Partition         int32        `json:"partition"`
	Lineage           uint64       `json:"lineage"`
	LineageUUID       string       `json:"lineage_uuid"`
	Offset            int64        `json:"metadata_offset"`
	SinceMs           int64        `json:"since_ms"`
	Topic             string       `json:"topic_name,omitempty"`
	Partitions        int32        `json:"num_partitions,omitempty"`
	ReplicationFactor int32        `json:"replication_factor,omitempty"`
	Configs           []configJSON `json:"configs,omitempty"`
}

type configJSON struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// info is the decoded infoFile.
type info struct {
	name    Name
	lineage fsm.UUID
	since   time.Time
	topic   Topic
}

func (i info) encode() ([]byte, error) {
	j := infoJSON{
		TopicID: i.name.ID.Topic.String(), Partition: i.name.ID.Partition,
		Lineage: i.name.Lineage, LineageUUID: i.lineage.String(),
		Offset: i.name.Offset, SinceMs: i.since.UnixMilli(),
		Topic: i.topic.Name, Partitions: i.topic.Partitions, ReplicationFactor: i.topic.ReplicationFactor,
	}
	for _, c := range i.topic.Configs {
		j.Configs = append(j.Configs, configJSON{c.Key, c.Value})
	}
	payload, err := json.MarshalIndent(j, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode stray info: %w", err)
	}
	return disk.Seal(infoMagic, infoFormat, append(payload, '\n'))
}

// decodeInfo is the reverse of encode.
func decodeInfo(file []byte) (info, error) {
	version, payload, err := disk.Unseal(infoMagic, file)
	if err != nil {
		return info{}, err
	}
	if version != infoFormat {
		return info{}, fmt.Errorf("format %d is not supported; this build supports %d", version, infoFormat)
	}
	d := json.NewDecoder(bytes.NewReader(payload))
	d.DisallowUnknownFields()
	var j infoJSON
	if err := d.Decode(&j); err != nil {
		return info{}, fmt.Errorf("decode: %w", err)
	}
	return j.info()
}

func (j infoJSON) info() (info, error) {
	topic, err := fsm.ParseUUID(j.TopicID)
	if err != nil {
		return info{}, fmt.Errorf("topic id: %w", err)
	}
	lineage, err := fsm.ParseUUID(j.LineageUUID)
	if err != nil {
		return info{}, fmt.Errorf("lineage uuid: %w", err)
	}
	i := info{
		name:    Name{ID: fsm.PartitionID{Topic: topic, Partition: j.Partition}, Lineage: j.Lineage, Offset: j.Offset},
		lineage: lineage,
		since:   time.UnixMilli(j.SinceMs),
		topic:   Topic{Name: j.Topic, Partitions: j.Partitions, ReplicationFactor: j.ReplicationFactor},
	}
	for _, c := range j.Configs {
		i.topic.Configs = append(i.topic.Configs, fsm.ConfigEntry{Key: c.Key, Value: c.Value})
	}
	return i, i.check()
}

// check validates the fields, because they are used to recreate a deleted topic.
func (i info) check() error {
	if i.name.ID.Partition < 0 || i.topic.Partitions < 0 || i.topic.ReplicationFactor < 0 {
		return fmt.Errorf("invalid partition %d, partition count %d or replication factor %d",
			i.name.ID.Partition, i.topic.Partitions, i.topic.ReplicationFactor)
	}
	if i.topic.Name == "" {
		return nil
	}
	if err := fsm.CheckTopicName(i.topic.Name); err != nil {
		return fmt.Errorf("topic name: %w", err)
	}
	if !slices.IsSortedFunc(i.topic.Configs, func(a, b fsm.ConfigEntry) int { return strings.Compare(a.Key, b.Key) }) {
		return fmt.Errorf("configs of %s are not sorted", i.topic.Name)
	}
	return nil
}
