package kafka

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// layout describes how a value is encoded in one version of a request. With it, the server counts the items of a
// request before it decodes them. kmsg cannot do that: it allocates a list as soon as it has read the length.
type layout struct {
	encoding encoding
	// size is the length of a fixed-size value.
	size int
	// parts holds the fields of a struct, or the one element of a list or a nullable struct.
	parts []layout
	// tagged is the number of tagged fields that kmsg knows in a struct. Their tags are numbered from 0.
	tagged int
}

type encoding uint8

const (
	encodedFixed encoding = iota
	encodedString
	encodedBytes
	encodedList
	encodedStruct
	encodedNullableStruct
)

// taggedFields lists the fields of requests that are encoded in a tag section, and not in the order of their struct.
var taggedFields = map[reflect.Type][]string{
	reflect.TypeFor[kmsg.FetchRequest]():               {"ClusterID", "ReplicaState"},
	reflect.TypeFor[kmsg.FetchRequestTopicPartition](): {"ReplicaDirectoryID", "HighWatermark"},
}

// layoutOf derives the layout of a request from kmsg, so that no second copy of Kafka's schemas has to be maintained.
// It fills in the fields of an empty request one by one. A field is part of the version if that changes the encoding.
func layoutOf(key, version int16) layout {
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	return fill(req, reflect.ValueOf(req).Elem())
}

// fill changes v, which is a part of req, and returns its layout.
func fill(req kmsg.Request, v reflect.Value) layout {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		return fillStruct(req, v)
	case kind == reflect.String:
		v.SetString(v.String() + "x")
		return layout{encoding: encodedString}
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		if part := fill(req, v.Elem()); part.encoding == encodedStruct {
			return layout{encoding: encodedNullableStruct, parts: []layout{part}}
		}
		return layout{encoding: encodedString}
	case v.Type() == reflect.TypeFor[[]byte]():
		v.SetBytes([]byte{1})
		return layout{encoding: encodedBytes}
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return layout{encoding: encodedList, parts: []layout{fill(req, v.Index(0))}}
	case kind == reflect.Array: // a UUID
		fill(req, v.Index(0))
	case kind == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.CanInt():
		v.SetInt(v.Int() ^ 1)
	case v.CanUint():
		v.SetUint(v.Uint() ^ 1)
	default:
		v.SetFloat(v.Float() + 1)
	}
	return layout{encoding: encodedFixed, size: int(v.Type().Size())}
}

func fillStruct(req kmsg.Request, v reflect.Value) layout {
	tagged := taggedFields[v.Type()]
	l := layout{encoding: encodedStruct, tagged: len(tagged)}
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if name == "UnknownTags" || name == "Version" && v.Addr().Interface() == any(req) || slices.Contains(tagged, name) {
			continue
		}
		before := req.AppendTo(nil)
		if part := fill(req, v.Field(i)); !bytes.Equal(before, req.AppendTo(nil)) {
			l.parts = append(l.parts, part)
		}
	}
	return l
}

// contents is what an encoded request holds.
type contents struct {
	// items counts list items and tagged fields. tags counts only the latter.
	items, tags int
	// stringBytes is the total length of the strings, and longestString the largest one.
	stringBytes, longestString int
}

// scan returns the contents of the part of a frame that follows the client id. It does not allocate.
func (l *layout) scan(body []byte, flexible bool) (contents, error) {
	s := scanner{Reader: kbin.Reader{Src: body}, flexible: flexible}
	s.skipTags(0) // of the header
	s.skip(l)
	if err := s.Complete(); err != nil {
		return contents{}, fmt.Errorf("%w: %w", wire.ErrMalformed, err)
	}
	return s.contents, nil
}

// scanner skips over an encoded request. It stops counting above requestItemsMax.
type scanner struct {
	kbin.Reader
	contents
	flexible bool
}

func (s *scanner) more() bool { return s.Ok() && s.items <= requestItemsMax }

func (s *scanner) skip(l *layout) {
	switch l.encoding {
	case encodedFixed:
		s.Span(l.size)
	case encodedString:
		n := len(s.Span(s.length(l)))
		s.stringBytes, s.longestString = s.stringBytes+n, max(s.longestString, n)
	case encodedBytes:
		s.Span(s.length(l))
	case encodedList:
		for n := s.length(l); n > 0 && s.more(); n-- {
			s.items++
			s.skip(&l.parts[0])
		}
	case encodedNullableStruct:
		if s.Int8() != -1 {
			s.skip(&l.parts[0])
		}
	case encodedStruct:
		for i := 0; i < len(l.parts) && s.more(); i++ {
			s.skip(&l.parts[i])
		}
		s.skipTags(l.tagged)
	}
}

// length reads the length of a string, a byte string or a list. Null has length 0.
func (s *scanner) length(l *layout) int {
	switch {
	case s.flexible:
		return max(int(s.Uvarint())-1, 0)
	case l.encoding == encodedString:
		return max(int(s.Int16()), 0)
	default:
		return max(int(s.Int32()), 0)
	}
}

// skipTags skips a tag section.
// kmsg decodes the tags below known, and each two bytes of them can be another tagged field.
func (s *scanner) skipTags(known int) {
	if !s.flexible || !s.more() {
		return
	}
	for n := s.Uvarint(); n > 0 && s.more(); n-- {
		tag, value := s.Uvarint(), s.Span(int(s.Uvarint()))
		s.items, s.tags = s.items+1, s.tags+1
		if int(tag) < known {
			s.items += len(value) / 2
		}
	}
}
