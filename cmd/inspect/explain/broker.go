package explain

import (
	"fmt"
	"strings"

	"github.com/skiffmq/skiff/cmd/human"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// voidEpoch is the epoch of a broker that has not registered since a restore.
const voidEpoch = -1

// directoryFailed is the controller's reason for fencing a broker that lost its last log directory.
const directoryFailed = "directory_failed"

// Broker explains a broker's registration.
func Broker(f Facts, id int32) Explanation {
	e := Explanation{Subject: fmt.Sprintf("broker %d", id), Healthy: true, Because: []string{}, Needs: []string{}}
	e.Story = story(f.Fencings, "broker", fmt.Sprint(id))
	e.refusedRegistration(f)
	e.faults(f, func(fault Fault) bool { return fault.Broker == id || fault.Leader == id })
	b, ok := f.Image.Broker(id)
	if !ok {
		e.State = "not registered"
		for mark := range f.Image.Marks(fsm.MarkRemoved) {
			if mark.Broker == id {
				e.because("an operator removed it, so its log directories cannot register again")
				e.needs("to add it again, start brokerd with node.id=%d and empty log directories", id)
				return e
			}
		}
		e.because("no broker has registered with this id, or it was unregistered")
		e.needs("start brokerd with node.id=%d", id)
		return e
	}
	e.State = fmt.Sprintf("%s, broker epoch %d, %d replicas, leads %d", stateOf(b), b.Epoch, f.Image.NumReplicasOf(id), f.Image.NumLedBy(id))
	switch {
	case b.Epoch == voidEpoch:
		e.because("the broker has not registered since the metadata was restored")
		e.needs("the broker must connect to the quorum; if it exits with code 78, follow the advice in its log")
	case b.HeldFenced():
		e.heldFenced(f, b)
	case b.Fenced:
		e.fenced(f, b)
	case b.InControlledShutdown:
		e.because("it is shutting down and handing over its leaderships")
	}
	if _, ok := f.Image.Controller(id); ok {
		e.State += "; a quorum node has the same node.id"
	}
	e.sharedAddress(f, b)
	e.restrictions(f, b)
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
	e.because("broker %d has the only complete copy of %s, including %s, so it cannot start with an empty disk", id, human.Count(n, "partition"), first)
	e.needs("start it with its log directories; if they are lost, accept the loss with `skiff broker unregister %d --keep-certificate` and start it empty", id)
}

// heldFenced explains a broker that an operator has fenced.
func (e *Explanation) heldFenced(f Facts, b *fsm.Broker) {
	e.because("an operator keeps it fenced%s", since(f, b.ID))
	e.needs("run skiff broker resume %d; the broker is unfenced once it is running and has caught up", b.ID)
}

// since describes when and why the broker was fenced. It returns "" if the history no longer has the event.
func since(f Facts, id int32) string {
	last := lastFencing(f.Fencings, id)
	if last == nil {
		return ""
	}
	return fmt.Sprintf("; it was fenced at metadata offset %d (%s): %s", last.GetMetadataOffset(), formatTime(last.GetTimeMs()), orUnknown(Reason(last)))
}

// restrictions reports a drain, and failed or cordoned directories.
func (e *Explanation) restrictions(f Facts, b *fsm.Broker) {
	if f.Image.Removing(b.ID) {
		e.because("an operator is removing it: %d replicas must still move to other brokers", f.Image.NumReplicasOf(b.ID))
		e.needs("skiff balance status shows the moves; skiff broker remove --cancel %d keeps the broker", b.ID)
	} else if b.Drained() {
		e.because("an operator drained it: it gets no new replicas, and leads only partitions that no other broker can lead")
		e.needs("skiff broker resume %d ends the drain", b.ID)
	}
	if b.Fenced && len(b.Directories) == 0 && lastFencing(f.Fencings, b.ID).GetReason().GetCode() == directoryFailed {
		e.needs("all its log directories failed; restart it with a working one")
	}
	if b.Cordoned() {
		e.because("all its log directories are cordoned (cordoned.log.dirs): it gets no new replicas")
	}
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

// fenced explains a fenced broker. It is unfenced once a heartbeat shows that it has caught up (KIP-631).
func (e *Explanation) fenced(f Facts, b *fsm.Broker) {
	if last := lastFencing(f.Fencings, b.ID); last != nil {
		e.because("it was fenced at metadata offset %d (%s): %s", last.GetMetadataOffset(), formatTime(last.GetTimeMs()), orUnknown(Reason(last)))
	} else if registered := lastChange(f.Fencings, b.ID, "registered"); registered != nil {
		e.because("it registered at metadata offset %d (%s) and has not been unfenced since", registered.GetMetadataOffset(), formatTime(registered.GetTimeMs()))
	} else {
		e.because("it is fenced, and the history no longer has the reason")
	}
	e.needs("the broker must run, reach the quorum and send heartbeats with broker epoch %d", b.Epoch)
	e.needs("it is unfenced once it has applied the metadata up to offset %d", b.Epoch)
}

func orUnknown(text string) string {
	if text == "" {
		return "no reason is recorded"
	}
	return text
}

// lastFencing returns the event that last fenced the broker, or nil if it has registered again since.
func lastFencing(events []*quorumv1.HistoryEvent, id int32) *quorumv1.HistoryEvent {
	fencing := lastChange(events, id, "was fenced")
	registered := lastChange(events, id, "registered")
	if fencing == nil || registered != nil && registered.GetMetadataOffset() > fencing.GetMetadataOffset() {
		return nil
	}
	return fencing
}

// lastChange returns the broker's newest event that contains word. The texts come from package quorum/history.
func lastChange(events []*quorumv1.HistoryEvent, id int32, word string) *quorumv1.HistoryEvent {
	for i := len(events) - 1; i >= 0; i-- {
		for _, c := range events[i].GetChanges() {
			if c.GetKind() == "broker" && c.GetSubject() == fmt.Sprint(id) && strings.Contains(c.GetText(), word) {
				return events[i]
			}
		}
	}
	return nil
}
