package leveltest

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Sizes from docs/internals/formats/snapshot.md. A frame starts with its kind, its length and its checksum.
const (
	preambleBytes  = 8 + 4
	frameHeadBytes = 1 + 4 + 4
)

// CheckSnapshot runs [Check] on the header, the chunks and the trailer of a snapshot. It does not verify checksums.
func CheckSnapshot(data []byte, level int32) error {
	trailer := &metadatav1.SnapshotTrailer{}
	kinds := map[byte]proto.Message{1: &metadatav1.SnapshotHeader{}, 2: &metadatav1.SnapshotChunk{}, 3: trailer}
	for start := preambleBytes; start+frameHeadBytes <= len(data); {
		m, known := kinds[data[start]]
		if !known {
			return fmt.Errorf("the frame at byte %d has the unknown kind %d", start, data[start])
		}
		end := start + frameHeadBytes + int(binary.BigEndian.Uint32(data[start+1:]))
		if end > len(data) {
			break
		}
		err := proto.Unmarshal(data[start+frameHeadBytes:end], m)
		if err == nil {
			err = Check(m, level)
		}
		if err != nil {
			return fmt.Errorf("the frame at byte %d: %w", start, err)
		}
		if m == trailer && end == len(data) {
			return nil
		}
		start = end
	}
	return fsm.ErrSnapshotTruncated
}
