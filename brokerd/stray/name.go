package stray

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// Subdirectories of a log directory.
const (
	// PartitionsDir holds the replicas that are assigned to the broker.
	PartitionsDir = "partitions"
	// Dir holds the strays.
	Dir = "stray"
)

// uuidChars is the length of a topic id. Names are split by position, because the id may contain dashes.
const uuidChars = 22

// PartitionName is the name of a replica's directory, "<topic id>-<partition>".
func PartitionName(id fsm.PartitionID) string { return string(AppendPartitionName(nil, id)) }

// AppendPartitionName appends the result of PartitionName to b.
func AppendPartitionName(b []byte, id fsm.PartitionID) []byte {
	b = base64.RawURLEncoding.AppendEncode(b, id.Topic[:]) // as fsm.UUID.String does
	return strconv.AppendInt(append(b, '-'), int64(id.Partition), 10)
}

// ParsePartitionName is the reverse of PartitionName.
func ParsePartitionName(name string) (fsm.PartitionID, error) {
	if len(name) < uuidChars+2 || name[uuidChars] != '-' {
		return fsm.PartitionID{}, fmt.Errorf("%q is not <topic id>-<partition>", name)
	}
	topic, err := fsm.ParseUUID(name[:uuidChars])
	if err != nil {
		return fsm.PartitionID{}, fmt.Errorf("%q: %w", name, err)
	}
	n, err := strconv.ParseInt(name[uuidChars+1:], 10, 32)
	if err != nil || n < 0 {
		return fsm.PartitionID{}, fmt.Errorf("%q: bad partition number", name)
	}
	return fsm.PartitionID{Topic: topic, Partition: int32(n)}, nil
}

// Name identifies a stray. It includes the metadata position, because a partition can become a stray more than once.
type Name struct {
	ID fsm.PartitionID
	// Lineage and Offset are the broker's lineage number and metadata offset when the replica became a stray.
	Lineage uint64
	Offset  int64
}

// String is the name of the directory, "<topic id>-<partition>@<lineage>.<offset>".
func (n Name) String() string {
	return fmt.Sprintf("%s@%d.%d", PartitionName(n.ID), n.Lineage, n.Offset)
}

// ParseName is the reverse of String.
func ParseName(s string) (Name, error) {
	partition, taken, ok := strings.Cut(s, "@")
	number, offset, ok2 := strings.Cut(taken, ".")
	if !ok || !ok2 {
		return Name{}, fmt.Errorf("%q is not <topic id>-<partition>@<lineage>.<offset>", s)
	}
	id, err := ParsePartitionName(partition)
	if err != nil {
		return Name{}, err
	}
	n := Name{ID: id}
	if n.Lineage, err = strconv.ParseUint(number, 10, 64); err != nil {
		return Name{}, fmt.Errorf("%q: lineage: %w", s, err)
	}
	if n.Offset, err = strconv.ParseInt(offset, 10, 64); err != nil {
		return Name{}, fmt.Errorf("%q: offset: %w", s, err)
	}
	return n, nil
}

// Compare orders strays from oldest to newest.
func (n Name) Compare(m Name) int {
	return cmp.Or(cmp.Compare(n.Lineage, m.Lineage), cmp.Compare(n.Offset, m.Offset), cmp.Compare(n.String(), m.String()))
}
