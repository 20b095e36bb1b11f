package daemon

import (
	"errors"
	"math"
	"runtime/debug"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestLimitIsTheSmallerOfContainerAndMachine(t *testing.T) {
	unknown := func() (uint64, error) { return 0, errors.New("unreadable") }
	tests := map[string]struct {
		group, machine memlimit.Provider
		want           uint64
		fails          bool
	}{
		"container":            {memlimit.Limit(128 << 20), memlimit.Limit(1 << 34), 128 << 20, false},
		"limit above machine":  {memlimit.Limit(1 << 40), memlimit.Limit(1 << 34), 1 << 34, false},
		"no container":         {unknown, memlimit.Limit(1 << 34), 1 << 34, false},
		"machine is not known": {memlimit.Limit(128 << 20), unknown, 128 << 20, false},
		"nothing is known":     {unknown, unknown, 0, true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			got, err := smaller(test.group, test.machine)
			if got != test.want || (err != nil) != test.fails {
				t.Fatalf("got %d, %v; want %d", got, err, test.want)
			}
		})
	}
}

func TestASmallContainerKeepsMoreMemoryOutsideTheRuntime(t *testing.T) {
	for available, want := range map[uint64]uint64{128e6: 96e6, 256e6: 192e6, 400e6: 336e6, 1000e6: 850e6} {
		if got := RuntimeShare(available); got != want {
			t.Errorf("the runtime gets %d of %d bytes, want %d", got, available, want)
		}
	}
}

func TestRuntimeGetsALimit(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	limit, err := SetMemoryLimit()
	if err != nil {
		t.Fatal(err)
	}
	if set := debug.SetMemoryLimit(-1); set != limit || limit <= 0 || limit == math.MaxInt64 {
		t.Fatalf("the runtime has the limit %d, SetLimit returned %d", set, limit)
	}
}

// GOMEMLIMIT overrides the detected limit.
func TestLimitOfTheEnvironmentGoesFirst(t *testing.T) {
	before := debug.SetMemoryLimit(1 << 30) // as the runtime does at its start
	defer debug.SetMemoryLimit(before)
	t.Setenv("GOMEMLIMIT", "1GiB")
	if limit, err := SetMemoryLimit(); err != nil || limit != 1<<30 {
		t.Fatalf("got %d, %v", limit, err)
	}
}
