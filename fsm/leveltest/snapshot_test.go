package leveltest

import (
	"encoding/binary"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestUnknownFieldIsFoundInEveryFrameOfASnapshot(t *testing.T) {
	header, listener, count := &metadatav1.SnapshotHeader{}, &metadatav1.Listener{}, &metadatav1.SnapshotCount{}
	broker := &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{Listeners: []*metadatav1.Listener{listener}}}
	frames := []proto.Message{
		header, &metadatav1.SnapshotChunk{Records: []*metadatav1.Record{{Kind: broker}}},
		&metadatav1.SnapshotTrailer{Counts: []*metadatav1.SnapshotCount{count}},
	}
	encode := func() []byte {
		data := []byte("SKIFFSNP\x00\x00\x00\x01")
		for i, m := range frames {
			payload, err := proto.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			data = binary.BigEndian.AppendUint32(append(data, byte(i+1)), uint32(len(payload)))
			data = append(append(data, 0, 0, 0, 0), payload...)
		}
		return data
	}
	whole := encode()
	for n := range len(whole) + 1 {
		if err := CheckSnapshot(whole[:n], fsm.FirstLevel); (err == nil) != (n == len(whole)) {
			t.Errorf("%d of %d bytes: got %v", n, len(whole), err)
		}
	}
	for _, m := range []proto.Message{header, listener, count} {
		m.ProtoReflect().SetUnknown(append(protowire.AppendTag(nil, 99, protowire.VarintType), 1))
		if err := CheckSnapshot(encode(), fsm.FirstLevel); err == nil || !strings.Contains(err.Error(), "unknown field") {
			t.Errorf("a new field in %T: got %v", m, err)
		}
		proto.Reset(m)
	}
}
