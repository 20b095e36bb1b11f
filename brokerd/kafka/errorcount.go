package kafka

import (
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// errorCounts counts the error codes in the responses of one API. As in Kafka, a response counts once for each
// partition or group that has an error. Only this broker chooses the codes, so their number is bounded.
type errorCounts struct {
	// mu guards byCode. A response without errors does not take it.
	mu     sync.Mutex
	byCode map[int16]int64
}

// errorFields lists where the error codes of a struct are.
type errorFields struct {
	// code is the index of the field ErrorCode, or -1.
	code  int
	lists []errorList
}

// errorList is a field with a slice of structs that contain error codes.
type errorList struct {
	field    int
	elements *errorFields
}

// errorFieldsByType caches errorFieldsOf for the types of responses.
var errorFieldsByType sync.Map

// errorFieldsOf returns nil if a struct has no error code at any depth.
func errorFieldsOf(t reflect.Type) *errorFields {
	fields := &errorFields{code: -1}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			fields.code = i
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if elements := errorFieldsOf(f.Type.Elem()); elements != nil {
				fields.lists = append(fields.lists, errorList{i, elements})
			}
		}
	}
	if fields.code < 0 && len(fields.lists) == 0 {
		return nil
	}
	return fields
}

// observe counts the errors of a response, and reports whether it has any.
func (c *errorCounts) observe(resp kmsg.Response) (failed bool) {
	eachError(resp, func(code int16, _, _ reflect.Value) {
		c.add(code)
		failed = true
	})
	return failed
}

// errorVisitor receives an error code, the struct that has it, and the struct above that.
// At the top, they are the same.
type errorVisitor func(code int16, parent, item reflect.Value)

// eachError visits the errors of a response. It does not allocate, and takes a few nanoseconds for each partition.
func eachError(resp kmsg.Response, visit errorVisitor) {
	v := reflect.ValueOf(resp).Elem()
	cached, ok := errorFieldsByType.Load(v.Type())
	if !ok {
		cached, _ = errorFieldsByType.LoadOrStore(v.Type(), errorFieldsOf(v.Type()))
	}
	if fields := cached.(*errorFields); fields != nil {
		fields.walk(v, v, visit)
	}
}

func (f *errorFields) walk(parent, v reflect.Value, visit errorVisitor) {
	if f.code >= 0 {
		if code := v.Field(f.code).Int(); code != 0 {
			visit(int16(code), parent, v)
		}
	}
	for _, l := range f.lists {
		list := v.Field(l.field)
		for i := range list.Len() {
			l.elements.walk(v, list.Index(i), visit)
		}
	}
}

func (c *errorCounts) add(code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byCode == nil {
		c.byCode = map[int16]int64{}
	}
	c.byCode[code]++
}

// byName returns the counts by Kafka's names of the errors, or nil if there are none.
func (c *errorCounts) byName() map[string]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byCode == nil {
		return nil
	}
	counts := make(map[string]int64, len(c.byCode))
	for code, n := range c.byCode {
		counts[errorName(code)] += n
	}
	return counts
}

func errorName(code int16) string {
	if code == kerr.NotLeaderForPartition.Code {
		return "NOT_LEADER_OR_FOLLOWER" // franz-go has the name from before Kafka 2.6
	}
	return kerr.TypedErrorForCode(code).Message
}
