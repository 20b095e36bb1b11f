// Package pipe moves records between a byte stream and a topic. It is the logic of `skiff topic produce` and
// `skiff topic consume`. It parses no flags, and never creates a topic.
package pipe

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// recordBytesMax is the limit of socket.request.max.bytes, so no broker accepts a larger record.
	recordBytesMax = 256 << 20
	// frameBytesMax leaves room for the framing around the largest record.
	frameBytesMax = recordBytesMax + 1<<20
	// streamBufferBytes is the buffer for the input and the output. A pipe of Linux holds as much.
	streamBufferBytes = 64 << 10
	// leaderPause is the time between two requests for a new leader. With franz-go's defaults a failover takes seconds.
	leaderPause = 100 * time.Millisecond
)

// clientOptions returns the options that producers and consumers share, followed by more.
func clientOptions(more ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.ClientID("skiff"), kgo.DisableClientMetrics(),
		kgo.BrokerMaxWriteBytes(frameBytesMax), kgo.BrokerMaxReadBytes(frameBytesMax),
		kgo.MetadataMinAge(leaderPause), kgo.RetryBackoffFn(func(failures int) time.Duration { return time.Duration(min(failures, 10)) * leaderPause }),
	}, more...)
}
