package daemon

import (
	"errors"
	"fmt"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// memoryShare of the memory that the Go runtime may use. The rest is for what it does not count: the program itself, socket buffers of
// the kernel, and pages of files that were written and are not on disk yet.
const memoryShare = 0.85

// SetMemoryLimit sets the soft memory limit of the Go runtime and returns it. The limit is a share of the smaller of two values: the
// limit of the control group (a container) and the memory of the machine. GOMEMLIMIT in the environment goes first.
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

// smaller returns the smaller limit of two, or the one that is known.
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
