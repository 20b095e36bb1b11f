package wire

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"iter"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// inlineRecordsMax is the size up to which the records of a partition are copied into the encoded response. Copying so
// few bytes is cheaper than two more elements in a writev(2).
const inlineRecordsMax = 1 << 10

// placeholder stands in for records while a response is encoded. It is random and never sent, so a client cannot make
// it appear anywhere else in a response.
var placeholder = []byte(rand.Text())

// EncodeResponse returns the same bytes as [AppendResponse], in several parts, and their total size. The parts refer to
// the records of a Fetch response instead of copying them. Everything else is encoded into buf, which must be empty.
//
// If absent is not nil, it is called with each records field in turn. A positive result is the size of records that the
// caller sends itself. They count in size, and their part is nil.
//
// kmsg can only encode into one slice. A hand-written encoder would have to track every version of Fetch, so instead
// kmsg encodes placeholders, and the result is split at each of them.
func EncodeResponse(buf []byte, resp kmsg.Response, correlationID int32, absent func(records *[]byte) int) (parts net.Buffers, size int) {
	type cut struct {
		field          *[]byte
		original, part []byte
		size           int
	}
	var cuts []cut
	for field := range recordFields(resp) {
		c := cut{field: field, original: *field}
		if absent != nil {
			c.size = absent(field)
		}
		if c.size == 0 && len(*field) > inlineRecordsMax {
			c.part, c.size = *field, len(*field)
		}
		if c.size > 0 {
			cuts, *field = append(cuts, c), placeholder
		}
	}
	encoded := AppendResponse(buf, resp, correlationID)
	lengthBytes := len(appendLength(nil, len(placeholder), resp.IsFlexible()))
	parts = make(net.Buffers, 0, 2*len(cuts)+1)
	for _, c := range cuts {
		*c.field = c.original
		before, after, _ := bytes.Cut(encoded, placeholder)
		// The real length may need more bytes. They overwrite the start of the placeholder.
		before = appendLength(before[:len(before)-lengthBytes], c.size, resp.IsFlexible())
		parts, size, encoded = append(parts, before, c.part), size+len(before)+c.size, after
	}
	if len(encoded) > 0 {
		parts, size = append(parts, encoded), size+len(encoded)
	}
	binary.BigEndian.PutUint32(parts[0], uint32(size-sizeBytes))
	return parts, size
}

// ResponseSizeHint estimates the capacity that [EncodeResponse] needs. It returns 0 for all APIs but Fetch.
func ResponseSizeHint(resp kmsg.Response) (size int) {
	const perPartition = 128
	for field := range recordFields(resp) {
		if size += perPartition; len(*field) <= inlineRecordsMax {
			size += len(*field)
		}
	}
	return size
}

// recordFields yields the records field of each partition, if resp is a Fetch response.
func recordFields(resp kmsg.Response) iter.Seq[*[]byte] {
	return func(yield func(*[]byte) bool) {
		fetch, ok := resp.(*kmsg.FetchResponse)
		if !ok {
			return
		}
		for _, topic := range fetch.Topics {
			for i := range topic.Partitions {
				if !yield(&topic.Partitions[i].RecordBatches) {
					return
				}
			}
		}
	}
}

// appendLength appends the length prefix of a bytes field. Flexible versions use the compact form of KIP-482.
func appendLength(dst []byte, n int, flexible bool) []byte {
	if flexible {
		return binary.AppendUvarint(dst, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}
