package kafka

import (
	"context"
	"fmt"
	"math"
	"reflect"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/kafka/wire"
)

// Budgets count the bytes of a frame, but one byte can decode into a struct of 100 bytes, and one name can select
// megabytes of response. This file bounds that amplification (I20).

const (
	// requestItemsMax bounds the list items in a request. It exceeds what a follower can fit into a Fetch of 4 MiB.
	requestItemsMax = 200_000
	// repeatsMax is the number of duplicate items per list that get their own entry in the response.
	repeatsMax = 8
	// Requests with more than manyItems list items take turns of at most turnMax; see awaitTurn.
	manyItems, turnMax = 4096, 100 * time.Millisecond
)

var errTooManyItems = fmt.Errorf("%w: more than %d list items, or a string longer than %d bytes", wire.ErrMalformed, requestItemsMax, math.MaxInt16)

// decode decodes the part of a frame that follows the client id into req.
func (s *Server) decode(ctx context.Context, req kmsg.Request, body []byte) error {
	if len(body) <= requestItemsMax { // every item takes at least one byte
		return wire.DecodeRequest(req, body)
	}
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		if err := scanProduce(produce, body); err != nil {
			return err
		}
		return wire.DecodeRequest(req, body)
	}
	// kmsg allocates a list as soon as it has read the length, so the items can only be counted afterwards. Decoding one
	// large request at a time keeps those allocations from adding up.
	select {
	case s.decoding <- struct{}{}:
		defer func() { <-s.decoding }()
	case <-ctx.Done():
		return errGone
	}
	if err := wire.DecodeRequest(req, body); err != nil {
		return err
	}
	if countItems(reflect.ValueOf(req)) > requestItemsMax {
		return errTooManyItems
	}
	return nil
}

// awaitTurn makes requests with many items run one at a time, so that their half-built responses do not add up. The
// caller must call done after the handler. A turn also ends after turnMax, because the handler may be waiting for the
// controller. Produce and Fetch do not take turns, because they routinely wait.
func (s *Server) awaitTurn(ctx context.Context, req request, body kmsg.Request) (done func(), err error) {
	if req.api.serial {
		return s.awaitSerialTurn(ctx)
	}
	if s.budgetOf(req.api) == s.dataBudget || len(req.frame.body) <= manyItems || countItems(reflect.ValueOf(body)) <= manyItems {
		return func() {}, nil
	}
	select {
	case s.expanding <- struct{}{}:
	case <-ctx.Done():
		return nil, errGone
	}
	done = sync.OnceFunc(func() { <-s.expanding })
	time.AfterFunc(turnMax, done)
	return done, nil
}

// countItems returns the number of list items and unknown tags in a decoded request, or some number above
// requestItemsMax. A string too long for Kafka's own decoder also counts as too many.
func countItems(v reflect.Value) int {
	n := 0
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		n = countItems(v.Elem())
	case kind == reflect.Map:
		n = v.Len()
	case kind == reflect.String && v.Len() > math.MaxInt16:
		n = requestItemsMax + 1
	case kind == reflect.Struct:
		for i := range v.NumField() {
			n += countItems(v.Field(i))
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		n = v.Len()
		for i := 0; i < v.Len() && n <= requestItemsMax; i++ {
			n += countItems(v.Index(i))
		}
	}
	return n
}

// dropUnknownTags frees the tagged fields that kmsg does not know. No handler reads them, and 64 KiB of them decode into
// a megabyte, which a waiting request would hold outside the budgets.
func dropUnknownTags(req kmsg.Request) {
	if req.IsFlexible() {
		clearTags(reflect.ValueOf(req))
	}
}

func clearTags(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		clearTags(v.Elem())
	case kind == reflect.Struct && v.Type() == reflect.TypeFor[kmsg.Tags]():
		v.SetZero()
	case kind == reflect.Struct:
		for i := range v.NumField() {
			clearTags(v.Field(i))
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			clearTags(v.Index(i))
		}
	}
}

// scanProduce counts the items of a Produce request without decoding it. A frame of 100 MiB can announce 100 million
// topics, for which kmsg would allocate gigabytes.
func scanProduce(req *kmsg.ProduceRequest, body []byte) error {
	r := itemScanner{Reader: kbin.Reader{Src: body}, flexible: req.IsFlexible()}
	r.skipTags()   // of the header
	r.skipString() // transactional id
	r.Span(2 + 4)  // acks, timeout
	for range r.count(r.length()) {
		if req.Version >= topicIDProduceVersion {
			r.Uuid()
		} else {
			r.skipString()
		}
		for range r.count(r.length()) {
			r.Int32()          // partition
			r.Span(r.length()) // records
			r.skipTags()
		}
		r.skipTags()
	}
	r.skipTags()
	if r.items > requestItemsMax {
		return errTooManyItems
	}
	if err := r.Complete(); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrMalformed, err)
	}
	return nil
}

// itemScanner skips over an encoded request and counts its list items.
type itemScanner struct {
	kbin.Reader
	flexible bool
	items    int
}

// length reads the length of an array or a byte string. Null has length 0.
func (r *itemScanner) length() int {
	if r.flexible {
		return max(int(r.Uvarint())-1, 0)
	}
	return max(int(r.Int32()), 0)
}

// count adds n items. It returns n, or 0 once there are too many.
func (r *itemScanner) count(n int) int {
	if r.items += n; r.items > requestItemsMax {
		return 0
	}
	return n
}

func (r *itemScanner) skipString() {
	if r.flexible {
		r.Span(r.length())
	} else {
		r.Span(max(int(r.Int16()), 0))
	}
}

func (r *itemScanner) skipTags() {
	if !r.flexible {
		return
	}
	for range r.count(int(r.Uvarint())) {
		r.Uvarint()
		r.Span(int(r.Uvarint()))
	}
}

// repeats limits the duplicates in a request. Without it, naming a group of 1 MiB 10,000 times would produce a response
// of 10 GiB. The zero value is ready to use.
type repeats[K comparable] struct {
	seen  map[K]bool
	count int
}

// skip reports whether the item with this key should be left out of the response.
func (r *repeats[K]) skip(key K) bool {
	if r.seen[key] {
		r.count++
		return r.count > repeatsMax
	}
	if r.seen == nil {
		r.seen = map[K]bool{}
	}
	r.seen[key] = true
	return false
}
