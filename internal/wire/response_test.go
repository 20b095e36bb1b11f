package wire

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEncodeResponseDoesNotCopyRecords(t *testing.T) {
	topic := kmsg.NewFetchResponseTopic()
	for i, n := range []int{3 << 20, 0, inlineRecordsMax, inlineRecordsMax + 1, 1, 1<<14 - 2, 1<<14 - 1} {
		p := kmsg.NewFetchResponseTopicPartition()
		p.RecordBatches = bytes.Repeat([]byte{byte(i)}, n)
		topic.Partitions = append(topic.Partitions, p)
	}
	resp := &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{topic}}
	for resp.Version = 4; resp.Version <= resp.MaxVersion(); resp.Version++ {
		parts, size := EncodeResponse(nil, resp, 7, nil)
		if want := AppendResponse(nil, resp, 7); !bytes.Equal(bytes.Join(parts, nil), want) || size != len(want) {
			t.Errorf("version %d: the parts differ from kmsg's encoding", resp.Version)
		}
		if &parts[1][0] != &topic.Partitions[0].RecordBatches[0] {
			t.Errorf("version %d: the records were copied", resp.Version)
		}
	}
}
