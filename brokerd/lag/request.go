package lag

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
)

// The private tagged fields of ListOffsets. docs/internals/formats/broker-requests.md describes them. The numbers
// continue those in package txn.
const (
	// tagCoordinator marks the request of a Sampler.
	tagCoordinator uint32 = 20005 + iota
	// tagOffsets is on each partition of the request, and tagTimestamps on each partition of the response.
	tagOffsets
	tagTimestamps
	// tagMirror marks the request of a mirror; see Config.Copying.
	tagMirror
)

const (
	// listOffsetsVersion is the first version with tagged fields.
	listOffsetsVersion = 6
	// offsetsMax bounds the committed offsets of one partition. Groups with a higher one have no age.
	offsetsMax = 4096
	// requestBytesMax is below the limit for the first request of a connection, and fits a partition with offsetsMax.
	requestBytesMax = 48 << 10
	// entryBytes is an upper bound for a topic or a partition in a request, without its name or its offsets.
	entryBytes = 32
)

// requestFor returns the request for the first n ends, which must be sorted by topic. n is at least 1.
func requestFor(ends []*end) (req *kmsg.ListOffsetsRequest, n int) {
	req = kmsg.NewPtrListOffsetsRequest()
	req.Version = listOffsetsVersion
	req.UnknownTags.Set(tagCoordinator, []byte{1})
	for size := 0; n < len(ends); n++ {
		e := ends[n]
		newTopic := n == 0 || e.topic != ends[n-1].topic
		if size += entryBytes + 8*len(e.offsets); newTopic {
			size += entryBytes + len(e.topic)
		}
		if n > 0 && size > requestBytesMax {
			break
		}
		if newTopic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: e.topic})
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch, p.Timestamp = e.id.Partition, e.leaderEpoch, replica.TimestampLatest
		setNumbers(&p.UnknownTags, tagOffsets, e.offsets)
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	return req, n
}

var errOtherPartitions = errors.New("the response does not list the partitions of the request")

// readResponse fills in the ends of a request. A partition with an error stays unknown. The result is
// TOPIC_AUTHORIZATION_FAILED if the broker has denied every partition.
func readResponse(resp kmsg.Response, ends []*end) error {
	var denied error = kerr.TopicAuthorizationFailed
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			if len(ends) == 0 || ends[0].topic != t.Topic || ends[0].id.Partition != p.Partition {
				return errOtherPartitions
			}
			e := ends[0]
			if ends = ends[1:]; p.ErrorCode != kerr.TopicAuthorizationFailed.Code {
				denied = nil
			}
			if p.ErrorCode != 0 {
				continue
			}
			e.high = p.Offset
			if timestamps := numbersOf(&p.UnknownTags, tagTimestamps); len(timestamps) == len(e.offsets) {
				e.timestamps = timestamps
			}
		}
	}
	return denied
}

// FromCoordinator reports whether a request claims to come from the Sampler of a broker.
func FromCoordinator(req *kmsg.ListOffsetsRequest) bool { return hasTag(req, tagCoordinator) }

// FromMirror reports whether such a request wants only the partitions that a mirror is copying.
func FromMirror(req *kmsg.ListOffsetsRequest) bool { return hasTag(req, tagMirror) }

func hasTag(req *kmsg.ListOffsetsRequest, tag uint32) (found bool) {
	req.UnknownTags.Each(func(key uint32, _ []byte) { found = found || key == tag })
	return found
}

// Offsets returns the committed offsets in one partition of such a request.
func Offsets(p *kmsg.ListOffsetsRequestTopicPartition) []int64 {
	return numbersOf(&p.UnknownTags, tagOffsets)
}

// SetTimestamps adds one timestamp for each of the [Offsets] to the response.
func SetTimestamps(p *kmsg.ListOffsetsResponseTopicPartition, timestamps []int64) {
	setNumbers(&p.UnknownTags, tagTimestamps, timestamps)
}

func setNumbers(tags *kmsg.Tags, key uint32, numbers []int64) {
	if len(numbers) == 0 {
		return
	}
	value := make([]byte, 0, 8*len(numbers))
	for _, n := range numbers {
		value = binary.BigEndian.AppendUint64(value, uint64(n))
	}
	tags.Set(key, value)
}

// numbersOf returns at most offsetsMax numbers of a tagged field.
func numbersOf(tags *kmsg.Tags, key uint32) (numbers []int64) {
	tags.Each(func(k uint32, value []byte) {
		for ; k == key && len(value) >= 8 && len(numbers) < offsetsMax; value = value[8:] {
			numbers = append(numbers, int64(binary.BigEndian.Uint64(value)))
		}
	})
	return numbers
}
