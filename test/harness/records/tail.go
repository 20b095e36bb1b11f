package records

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// errorsMax is how many errors a Tail keeps. The first ones usually show the cause.
const errorsMax = 100

// Tail consumes a topic continuously from the start, and remembers every record in order.
type Tail struct {
	client *kgo.Client

	// mu guards what follows.
	mu   sync.Mutex
	seen []Read
	told []error
}

// NewTail returns a Tail that connects on first use. It fails only on invalid options.
func NewTail(seeds []string, topic string, options ...kgo.Opt) (*Tail, error) {
	client, err := newConsumer(seeds, topic, options)
	if err != nil {
		return nil, fmt.Errorf("tail %s: %w", topic, err)
	}
	return &Tail{client: client}, nil
}

// Run reads until ctx is done. It keeps the errors that the client does not retry.
func (t *Tail) Run(ctx context.Context) {
	for ctx.Err() == nil {
		fetches := t.client.PollFetches(ctx)
		if ctx.Err() != nil || fetches.IsClientClosed() {
			return
		}
		t.keep(fetches)
	}
}

func (t *Tail) keep(fetches kgo.Fetches) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fetches.EachError(func(_ string, partition int32, err error) {
		if len(t.told) < errorsMax {
			t.told = append(t.told, fmt.Errorf("partition %d: %w", partition, err))
		}
	})
	fetches.EachRecord(func(r *kgo.Record) { t.seen = append(t.seen, toRead(r)) })
}

// Seen returns the records received so far, in order.
func (t *Tail) Seen() []Read {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.seen)
}

// Count returns the number of records received so far.
func (t *Tail) Count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.seen)
}

// Errors returns the client's errors, for example a detected data loss.
func (t *Tail) Errors() []error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.told)
}

// Close ends the client.
func (t *Tail) Close() { t.client.Close() }
