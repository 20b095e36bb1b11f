package explain

import "github.com/skiffmq/skiff/fsm"

// refusedRegistration reports a process that recently failed to register with the broker's id.
func (e *Explanation) refusedRegistration(f Facts) {
	if why := f.Live.GetRefusedRegistration(); why != "" {
		e.because("a registration with this id was refused at %s: %s", formatTime(f.Live.GetRefusedAtMs()), why)
	}
}

// sharedAddress reports another broker with the same address. A fenced broker can lose its address to a new one.
func (e *Explanation) sharedAddress(f Facts, b *fsm.Broker) {
	if rival, address := f.Image.AddressRival(b); rival != nil {
		e.because("brokers %d and %d both advertise %s, so only one of them can be reached", b.ID, rival.ID, address)
		e.needs("correct advertised.listeners of broker %d or %d, and restart that broker", b.ID, rival.ID)
	}
}
