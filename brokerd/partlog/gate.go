package partlog

// gate is a mutex built from a channel. It is held across disk I/O, and tests simulate slow disks with
// testing/synctest. There, virtual time does not advance while a goroutine waits for a sync.Mutex.
type gate chan struct{}

func newGate() gate { return make(gate, 1) }

func (g gate) lock()   { g <- struct{}{} }
func (g gate) unlock() { <-g }

func (g gate) tryLock() bool {
	select {
	case g <- struct{}{}:
		return true
	default:
		return false
	}
}
