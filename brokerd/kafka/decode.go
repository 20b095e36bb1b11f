package kafka

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// One byte of a frame can decode into a struct of 100 bytes, and one name can select megabytes of response. This file
// bounds that amplification (I20).

const (
	// requestItemsMax bounds the list items in a request. It exceeds what a follower can fit into a Fetch of
	// smallRequestBytesMax. See Limits.itemsMax.
	requestItemsMax = 200_000
	// stringBytesMax bounds a string. Kafka's limit is 32 KiB, but handlers have better errors for slightly longer ones.
	stringBytesMax = 256 << 10
	// itemBytes is the memory for one list item: decoded, in the handler's maps, in the response, and encoded again.
	itemBytes = 512
	// stringCopies is how often a string is in memory: decoded, in an error message, and twice in a growing response.
	stringCopies = 4
	// freeDecodedBytes is the memory that a decoded request gets without the budget. Heartbeats and the requests of
	// clients with up to a hundred partitions therefore never wait.
	freeDecodedBytes = 64 << 10
	// repeatsMax is the number of duplicate items per list that get their own entry in the response.
	repeatsMax = 8
)

// decode counts the items of a request, waits for their memory, and then decodes them.
func (c *conn) decode(ctx context.Context, req request) (_ kmsg.Request, items int, _ error) {
	begun := time.Now()
	defer func() { c.usage.work += time.Since(begun) }()
	body := kmsg.RequestForKey(req.header.Key)
	body.SetVersion(req.header.Version)
	layout := req.api.layouts[req.header.Version]()
	found, err := layout.Scan(req.frame.bytes, body.IsFlexible(), requestItemsMax)
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", kmsg.NameForKey(req.header.Key), err)
	}
	if most := c.server.limits.itemsMax(); found.Items > most || found.LongestString > stringBytesMax {
		return nil, 0, fmt.Errorf("%w: %s has more than %d list items, or a string longer than %d bytes",
			wire.ErrMalformed, kmsg.NameForKey(req.header.Key), most, stringBytesMax)
	}
	if err := c.checkLoginItems(found.Items); err != nil {
		return nil, 0, err
	}
	scanned := time.Now()
	err = c.charge(ctx, req.frame, int64(found.Items)*itemBytes+int64(found.StringBytes)*stringCopies)
	if c.usage.excludeWait(scanned); err != nil {
		return nil, 0, err
	}
	if err := wire.DecodeRequest(body, req.frame.bytes); err != nil {
		return nil, 0, err
	}
	if found.Tags > 0 && !isBetweenBrokers(req.header) && req.header.Key != kmsg.ListOffsets.Int16() {
		metadata, _ := body.(*kmsg.MetadataRequest)
		mirrors := metadata != nil && wire.AsksForMirrors(metadata)
		if dropUnknownTags(reflect.ValueOf(body)); mirrors {
			wire.AskForMirrors(metadata)
		}
	}
	return body, found.Items, nil
}

// dropUnknownTags frees the tagged fields that kmsg does not know. They point into the frame, which a waiting request
// has released. Only the requests between brokers need them, and the ListOffsets of package lag.
func dropUnknownTags(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		dropUnknownTags(v.Elem())
	case kind == reflect.Struct && v.Type() == reflect.TypeFor[kmsg.Tags]():
		v.SetZero()
	case kind == reflect.Struct:
		for i := range v.NumField() {
			dropUnknownTags(v.Field(i))
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			dropUnknownTags(v.Index(i))
		}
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
