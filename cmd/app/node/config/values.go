package config

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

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
	return exit.Usage(fix, "configuration: %s = %q (%s): %s", key, value.Shown(), value.Source, fmt.Sprintf(format, args...))
}
