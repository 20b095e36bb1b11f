package wire

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Layout describes how a value is encoded in one version of a message. With it, a receiver counts the items of a
// message before it decodes them. kmsg cannot do that: it allocates a list as soon as it has read the length.
type Layout struct {
	encoding encoding
	// size is the length of a fixed-size value.
	size int
	// parts holds the fields of a struct, or the one element of a list or a nullable struct.
	parts []Layout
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

// message is a request or a response.
type message interface{ AppendTo([]byte) []byte }

// RequestLayout derives the layout of a request from kmsg, so that no second copy of Kafka's schemas is needed.
// It fills in the fields of an empty request one by one. A field is part of the version if that changes the encoding.
func RequestLayout(key, version int16) Layout {
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	return fill(req, reflect.ValueOf(req).Elem())
}

// responseLayout is RequestLayout for a response, which must have no tagged fields that kmsg knows.
func responseLayout(key, version int16) Layout {
	resp := kmsg.ResponseForKey(key)
	resp.SetVersion(version)
	return fill(resp, reflect.ValueOf(resp).Elem())
}

// fill changes v, which is a part of req, and returns its layout.
func fill(req message, v reflect.Value) Layout {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		return fillStruct(req, v)
	case kind == reflect.String:
		v.SetString(v.String() + "x")
		return Layout{encoding: encodedString}
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		if part := fill(req, v.Elem()); part.encoding == encodedStruct {
			return Layout{encoding: encodedNullableStruct, parts: []Layout{part}}
		}
		return Layout{encoding: encodedString}
	case v.Type() == reflect.TypeFor[[]byte]():
		v.SetBytes([]byte{1})
		return Layout{encoding: encodedBytes}
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return Layout{encoding: encodedList, parts: []Layout{fill(req, v.Index(0))}}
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
	return Layout{encoding: encodedFixed, size: int(v.Type().Size())}
}

func fillStruct(req message, v reflect.Value) Layout {
	tagged := taggedFields[v.Type()]
	l := Layout{encoding: encodedStruct, tagged: len(tagged)}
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

// Contents is what an encoded message holds.
type Contents struct {
	// Items counts list items and tagged fields. Tags counts only the latter.
	Items, Tags int
	// StringBytes is the total length of the strings, and LongestString the largest one.
	StringBytes, LongestString int
}

// Scan returns the contents of the part of a frame that begins with the header's tags. It stops counting above
// itemsMax, and does not allocate.
func (l *Layout) Scan(body []byte, flexible bool, itemsMax int) (Contents, error) {
	s := scanner{Reader: kbin.Reader{Src: body}, flexible: flexible, itemsMax: itemsMax}
	s.skipTags(0) // of the header
	s.skip(l)
	if err := s.Complete(); err != nil {
		return Contents{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return s.Contents, nil
}

// scanner skips over an encoded message.
type scanner struct {
	kbin.Reader
	Contents
	flexible bool
	itemsMax int
}

func (s *scanner) more() bool { return s.Ok() && s.Items <= s.itemsMax }

func (s *scanner) skip(l *Layout) {
	switch l.encoding {
	case encodedFixed:
		s.Span(l.size)
	case encodedString:
		n := len(s.Span(s.length(l)))
		s.StringBytes, s.LongestString = s.StringBytes+n, max(s.LongestString, n)
	case encodedBytes:
		s.Span(s.length(l))
	case encodedList:
		for n := s.length(l); n > 0 && s.more(); n-- {
			s.Items++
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
func (s *scanner) length(l *Layout) int {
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
		s.Items, s.Tags = s.Items+1, s.Tags+1
		if int(tag) < known {
			s.Items += len(value) / 2
		}
	}
}
