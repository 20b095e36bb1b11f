package kafka

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// countItems returns the number of list items and unknown tags in a decoded request.
func countItems(v reflect.Value) int {
	n := 0
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		n = countItems(v.Elem())
	case kind == reflect.Map:
		n = v.Len()
	case kind == reflect.Struct:
		for i := range v.NumField() {
			n += countItems(v.Field(i))
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		n = v.Len()
		for i := range v.Len() {
			n += countItems(v.Index(i))
		}
	}
	return n
}

// randomize sets v to a random value. Pointers and lists are sometimes null.
func randomize(dice *rand.Rand, v reflect.Value) {
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[kmsg.Tags]():
		for tag := range dice.Uint32N(3) {
			v.Addr().Interface().(*kmsg.Tags).Set(200+tag, make([]byte, dice.IntN(3)))
		}
	case kind == reflect.Struct:
		for i := range v.NumField() {
			randomize(dice, v.Field(i))
		}
	case kind == reflect.Pointer && dice.IntN(4) > 0:
		v.Set(reflect.New(v.Type().Elem()))
		randomize(dice, v.Elem())
	case kind == reflect.Slice && dice.IntN(4) > 0:
		v.Set(reflect.MakeSlice(v.Type(), 3, 3).Slice(0, dice.IntN(4)))
		fallthrough
	case kind == reflect.Array:
		for i := range v.Len() {
			randomize(dice, v.Index(i))
		}
	case kind == reflect.String:
		v.SetString(strings.Repeat("s", dice.IntN(200)))
	case v.CanInt():
		v.SetInt(dice.Int64())
	case v.CanUint():
		v.SetUint(dice.Uint64())
	}
}

// checkScan fails if kmsg decodes more items than the scanner has counted, or if they disagree on a valid request.
func checkScan(t *testing.T, l *wire.Layout, req kmsg.Request, body []byte) (valid bool) {
	t.Helper()
	found, err := l.Scan(body, req.IsFlexible(), requestItemsMax)
	if found.Items > requestItemsMax {
		return false
	}
	decodeErr := wire.DecodeRequest(req, body)
	if err != nil && decodeErr == nil {
		t.Fatalf("%T version %d: the scanner rejects what kmsg decodes: %v", req, req.GetVersion(), err)
	}
	if decoded := countItems(reflect.ValueOf(req)); err == nil && decoded > found.Items && decodeErr == nil {
		t.Fatalf("%T version %d: counted %d items, decoded %d", req, req.GetVersion(), found.Items, decoded)
	}
	return err == nil
}

// The scanner must consume exactly what kmsg encodes. This test fails if a new version of kmsg adds a tagged field.
func TestLayoutsAgreeWithTheCodec(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	for _, a := range allAPIs() {
		for version := a.served.Min; version <= a.served.Max; version++ {
			l := wire.RequestLayout(a.key, version)
			for range 30 {
				req, decoded := kmsg.RequestForKey(a.key), kmsg.RequestForKey(a.key)
				randomize(dice, reflect.ValueOf(req).Elem())
				req.SetVersion(version)
				decoded.SetVersion(version)
				_, body, err := wire.ParseRequestHeader(wire.FormatRequest(req, "client", 1)[4:])
				if err != nil {
					t.Fatal(err)
				}
				if !checkScan(t, &l, decoded, body) {
					t.Fatalf("%T version %d: a valid request is rejected", req, version)
				}
				if _, err := l.Scan(body[:max(0, len(body)-1)], req.IsFlexible(), requestItemsMax); err == nil && len(body) > 0 {
					t.Fatalf("%T version %d: the scanner does not reach the last byte", req, version)
				}
			}
		}
	}
}

func FuzzScan(f *testing.F) {
	f.Add(uint8(3), uint8(9), []byte{0, 2, 2, 'a', 1, 9, 0, 0, 0, 0, 0})
	f.Add(uint8(3), uint8(1), []byte{0x7f, 0xff, 0xff, 0xff})
	apis := allAPIs()
	f.Fuzz(func(t *testing.T, index, version uint8, body []byte) {
		a := apis[int(index)%len(apis)]
		req := kmsg.RequestForKey(a.key)
		req.SetVersion(min(max(int16(version), a.served.Min), a.served.Max))
		checkScan(t, new(wire.RequestLayout(a.key, req.GetVersion())), req, body)
	})
}
