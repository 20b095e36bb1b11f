package explain

import (
	"fmt"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

// voidEpoch is the epoch of a broker that has not registered since a restore.
const voidEpoch = -1

// directoryFailed is the controller's reason for fencing a broker that lost its last log directory.
const directoryFailed = "directory_failed"

// Broker explains a broker's registration.
func Broker(f Facts, id int32) Explanation {
	e := Explanation{Subject: fmt.Sprintf("broker %d", id), Healthy: true, Because: []string{}, Needs: []string{}}
	e.Story = story(f.Fencings, "broker", fmt.Sprint(id))
	e.Prepend(f.AboutBroker(id))
	e.refusedRegistration(f)
	if s := f.OfBroker(id); s.Recorded != "" {
		e.because("%s", s.Recorded)
		e.needs("%s", s.Fix)
	}
	b, ok := f.Image.Broker(id)
	if !ok {
		e.State = "not registered"
		return e
	}
	e.State = fmt.Sprintf("%s, broker epoch %d, %d replicas, leads %d",
		stateOf(b), b.Epoch, f.Image.NumReplicasOf(id), f.Image.NumLedBy(id))
	if _, ok := f.Image.Controller(id); ok {
		e.State += "; a quorum node has the same node.id"
	}
	e.sharedAddress(f, b)
	if b.Cordoned() {
		e.because("all its log directories are cordoned (cordoned.log.dirs): it gets no new replicas")
	}
	if b.Fenced {
		e.soleCopies(f, id)
	}
	if IsReplaced(f.Image, b) {
		e.needs("it has no replicas; if it will not return, run skiff broker remove %d", id)
	}
	return e
}

// IsReplaced reports whether a broker is down and the others have all replicas, as after the balancer has replaced it.
// The metadata of an unconfirmed restore may lack its replicas, and a broker in maintenance is expected back.
func IsReplaced(img *fsm.Image, b *fsm.Broker) bool {
	return b.Fenced && b.Epoch != voidEpoch && !b.HeldFenced() && !b.Drained() && !img.Removing(b.ID) &&
		img.Confirmed() && img.NumPartitions() > 0 && img.NumReplicasOf(b.ID) == 0
}

// soleCopies reports the partitions that have their only complete log on this broker. The controller refuses the broker
// if it starts without those logs.
func (e *Explanation) soleCopies(f Facts, id int32) {
	n, first := 0, ""
	for at := range f.Image.PartitionsOf(id) {
		p, ok := f.Image.Partition(at)
		if !ok || !p.OnlyOn(id) {
			continue
		}
		if t, ok := f.Image.Topic(at.Topic); ok && n == 0 {
			first = fmt.Sprintf("%s-%d", t.Name(), at.Partition)
		}
		n++
	}
	if n == 0 {
		return
	}
	e.because("broker %d has the only complete copy of %s, including %s, so it cannot start with an empty disk",
		id, human.Count(n, "partition"), first)
	e.needs("start it with its log directories; if they are lost, accept the loss with `skiff broker unregister %d --keep-certificate` and start it empty", id)
}

func stateOf(b *fsm.Broker) string {
	switch {
	case b.Fenced:
		return "fenced"
	case b.InControlledShutdown:
		return "in controlled shutdown"
	}
	return "active"
}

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
