package config

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

// SourceKind is the kind of place that a value comes from. A greater kind takes precedence.
type SourceKind int

// The kinds in ascending precedence.
const (
	SourceDefault SourceKind = iota
	SourceImage
	SourceFile
	SourceEnv
	SourceFlag
	// SourceHelm is a value of the Helm chart.
	SourceHelm
)

// Source is where one value was found.
type Source struct {
	Kind SourceKind
	// Name is the file, the variable or the flag.
	Name string
	// Line is the line number in a file, starting at 1. It is 0 for other sources.
	Line int
}

// String returns, for example, "server.properties:12", "env KAFKA_NODE_ID", "flag --node-id" or "default".
func (s Source) String() string {
	switch s.Kind {
	case SourceImage:
		return "default of the container image"
	case SourceFile:
		return fmt.Sprintf("%s:%d", s.Name, s.Line)
	case SourceEnv:
		return "env " + s.Name
	case SourceFlag:
		return "flag " + s.Name
	case SourceHelm:
		return "Helm value " + s.Name
	case SourceDefault:
		return "default"
	}
	return "default"
}

// Setting is one key with a value, as found in one source.
type Setting struct {
	// Key is the config key. Names of environment variables are already converted.
	Key string
	// Value as written, without surrounding white space.
	Value  string
	Source Source
}

// The accessors below panic on an unknown key or an unparsable value. Load has validated all input, so either would be
// a bug in the key table. TestEveryKeyHasAType checks the table.

func (v *Values) get(key string) Value {
	value, ok := v.values[key]
	if !ok {
		panic(fmt.Sprintf("config: %s is not a key of %s", key, v.role))
	}
	return value
}

func (v *Values) given(key string) bool { return v.get(key).Source.Kind != SourceDefault }

func (v *Values) text(key string) string { return v.get(key).Text }

func (v *Values) word(key string) string { return strings.ToLower(v.text(key)) }

func (v *Values) list(key string) []string { return SplitList(v.text(key)) }

func (v *Values) flag(key string) bool { return v.word(key) == "true" }

func (v *Values) int64(key string) int64 {
	n, err := strconv.ParseInt(v.text(key), 10, 64)
	if err != nil {
		panic(fmt.Sprintf("config: %s: %v", key, err))
	}
	return n
}

// amount reads a Kafka double as an int64. It caps the value, because Kafka writes 1.8E308 for "unlimited".
func (v *Values) amount(key string) int64 {
	n, err := strconv.ParseFloat(v.text(key), 64)
	if err != nil {
		panic(fmt.Sprintf("config: %s: %v", key, err))
	}
	return int64(min(n, 1<<62))
}

func (v *Values) int32(key string) int32 { return int32(v.int64(key)) }

func (v *Values) millis(key string) time.Duration { return v.duration(key, time.Millisecond) }

// duration reads a key in the given unit. It caps large values and preserves negative ones.
func (v *Values) duration(key string, unit time.Duration) time.Duration {
	return time.Duration(min(v.int64(key), maxInt64/int64(unit))) * unit
}

// problem returns a usage error that includes the key's value and source.
func (v *Values) problem(key, fix, format string, args ...any) error {
	value := v.get(key)
	return exit.Usage(fix, "configuration: %s = %q (%s): %s",
		key, value.Shown(), value.Source, fmt.Sprintf(format, args...))
}
