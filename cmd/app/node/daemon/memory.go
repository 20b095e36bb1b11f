package daemon

import (
	"errors"
	"fmt"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// outsideRuntimeBytes is the least memory for what the Go runtime does not count: about 30 MB of the binary, socket
// buffers and dirty pages. A busy process fills its soft limit with garbage, so this is its only margin.
const outsideRuntimeBytes = 64_000_000

// RuntimeShare returns how much of a process's memory the Go runtime gets: 85 %, and down to 75 % in a small container.
func RuntimeShare(available uint64) uint64 {
	return available - max(available/100*15, min(outsideRuntimeBytes, available/4))
}

// SetMemoryLimit sets and returns the Go runtime's soft memory limit. It is a fraction of the container's limit or of
// the machine's memory, whichever is smaller. GOMEMLIMIT overrides it.
func SetMemoryLimit() (int64, error) {
	limit, err := memlimit.Set(memlimit.WithProvider(runtimeMemory), memlimit.WithRatio(1))
	if err != nil {
		return limit, fmt.Errorf("set the memory limit of the process: %w", err)
	}
	return limit, nil
}

// runtimeMemory returns how many bytes the runtime may use.
func runtimeMemory() (uint64, error) {
	available, err := smaller(memlimit.FromCgroup, memlimit.FromSystem)
	return RuntimeShare(available), err
}

// smaller returns the smaller of two limits. It fails only if both are unknown.
func smaller(group, machine memlimit.Provider) (uint64, error) {
	inGroup, groupErr := group()
	onMachine, machineErr := machine()
	switch {
	case groupErr == nil && machineErr == nil:
		return min(inGroup, onMachine), nil
	case groupErr == nil:
		return inGroup, nil
	case machineErr == nil:
		return onMachine, nil
	default:
		return 0, errors.Join(groupErr, machineErr)
	}
}
