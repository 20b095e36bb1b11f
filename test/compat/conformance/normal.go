package conformance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// masked fields differ between any two clusters. Only their presence is compared.
var masked = map[string]bool{
	"Host": true, "Port": true, "ClusterID": true, "ControllerID": true,
	"Dir": true, "Size": true, "TotalBytes": true, "UsableBytes": true,
	"ErrorMessage": true,
}

// drawn fields hold random member ids. Only their presence is compared.
var drawn = map[string]bool{"MemberID": true, "LeaderID": true}

// dropped fields are not compared.
var dropped = map[string]bool{"Version": true, "ThrottleMillis": true, "UnknownTags": true, "Documentation": true, "Rack": true}

// normal converts a response to nested maps and slices, without masked values.
func normal(response any, names map[[16]byte]string) any {
	return walk(reflect.ValueOf(response), names)
}

func walk(v reflect.Value, names map[[16]byte]string) any {
	switch v.Kind() { //nolint:exhaustive // the others are plain values
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return walk(v.Elem(), names)
	case reflect.Struct:
		return walkStruct(v, names)
	case reflect.Array:
		if id, ok := v.Interface().([16]byte); ok {
			return nameOf(id, names)
		}
		return fmt.Sprint(v.Interface())
	case reflect.Slice:
		return walkSlice(v, names)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return float64(v.Int())
	default:
		return v.Interface()
	}
}

func walkStruct(v reflect.Value, names map[[16]byte]string) any {
	fields := make(map[string]any)
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if dropped[name] {
			continue
		}
		if masked[name] {
			fields[name] = presence(v.Field(i))
			continue
		}
		if drawn[name] && v.Field(i).Kind() == reflect.String {
			fields[name] = v.Field(i).String() != ""
			continue
		}
		fields[name] = walk(v.Field(i), names)
	}
	return fields
}

// presence reports whether a masked field has a value.
func presence(v reflect.Value) string {
	if v.Kind() == reflect.Pointer && v.IsNil() {
		return "absent"
	}
	return "present"
}

// nameOf returns a readable name for a topic id.
func nameOf(id [16]byte, names map[[16]byte]string) string {
	switch name, ok := names[id]; {
	case ok:
		return "id of " + name
	case id == [16]byte{}:
		return "no id"
	}
	return "some id"
}

// walkSlice keeps the order of numbers and sorts objects: Kafka answers items in the order of its hash maps.
func walkSlice(v reflect.Value, names map[[16]byte]string) any {
	if v.IsNil() {
		return nil
	}
	list := make([]any, 0, v.Len())
	for i := range v.Len() {
		list = append(list, walk(v.Index(i), names))
	}
	if v.Type().Elem().Kind() == reflect.Struct {
		slices.SortFunc(list, func(a, b any) int { return bytes.Compare(text(a), text(b)) })
	}
	return list
}

// text encodes a tree with sorted keys.
func text(tree any) []byte {
	b, err := json.Marshal(tree)
	if err != nil {
		return []byte(err.Error())
	}
	return b
}
