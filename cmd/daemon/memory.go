package daemon

import (
	"errors"
	"fmt"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// memoryShare is the fraction of memory given to the Go runtime. The rest is for memory that the runtime does not
// count: the binary, socket buffers and dirty pages.
const memoryShare = 0.85

// SetMemoryLimit sets and returns the Go runtime's soft memory limit. It is a fraction of the container's limit or of
// the machine's memory, whichever is smaller. GOMEMLIMIT overrides it.
func SetMemoryLimit() (int64, error) {
	limit, err := memlimit.Set(memlimit.WithProvider(availableMemory), memlimit.WithRatio(memoryShare))
	if err != nil {
		return limit, fmt.Errorf("set the memory limit of the process: %w", err)
	}
	return limit, nil
}

// availableMemory returns how many bytes the process may use.
func availableMemory() (uint64, error) {
	return smaller(memlimit.FromCgroup, memlimit.FromSystem)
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
