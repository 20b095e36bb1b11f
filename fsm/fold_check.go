package fsm

// checkBatchEnd checks the invariants that may be broken temporarily inside a batch. For example, a new topic has no
// partitions until the following records add them, and one record may fence a broker that the next removes from an ISR.
// It visits only the objects that the batch changed.
//
// The check runs for each batch and not for each entry, because a large decision spans several entries and a failover
// can end it early. Every batch must leave an image that the next controller can continue from.
//
// I7 relates partitions to brokers, so a change to either can break it. withFencedISR covers changed partitions. fenced
// covers the partitions that a fencing should have changed and did not.
func (f *fold) checkBatchEnd() error {
	for _, id := range f.touched.topics {
		if e := f.edits[id]; e.after != nil && e.after.count == 0 {
			return violation(0, "topic "+e.after.name, "has no partition")
		}
	}
	for _, t := range f.touched.withFencedISR {
		topic := t.edit.after
		if topic == nil {
			continue
		}
		c, at := topic.at(t.partition)
		p := c.view(at, &f.buf)
		if b := checkFencing(f.unfenced, &p, partitionName{topic.name, t.partition}); b != nil {
			return b
		}
	}
	for _, id := range f.touched.fenced {
		if err := f.checkFenced(id); err != nil {
			return err
		}
	}
	return nil
}

// checkFenced verifies I7 for every partition of a broker that the batch fenced or removed.
//
// It needs two passes, because the index is not current during a fold. The old index finds the broker's topics that
// this entry has not edited. All edited topics are then scanned, since the entry may have added the broker to them.
func (f *fold) checkFenced(broker int32) error {
	if f.unfenced(broker) {
		return nil
	}
	if host, ok := f.base.index.hosts.get(hostKey(broker)); ok {
		for id := range host.topics.all() {
			if _, edited := f.edits[id]; edited {
				continue
			}
			t, _ := f.base.topics.get(id)
			if err := f.checkFencedIn(broker, t); err != nil {
				return err
			}
		}
	}
	for _, id := range f.order {
		if err := f.checkFencedIn(broker, f.edits[id].after); err != nil {
			return err
		}
	}
	return nil
}

// checkFencedIn checks the partitions of t that have broker in their ISR. Those include all that it leads (I8).
func (f *fold) checkFencedIn(broker int32, t *Topic) error {
	if t == nil {
		return nil
	}
	for k, c := range t.chunks {
		for i := range c.slots {
			if !c.hasISR(i, broker) {
				continue
			}
			p := c.view(i, &f.buf)
			if b := checkFencing(f.unfenced, &p, partitionName{t.name, int32(k*chunkPartitions + i)}); b != nil {
				return b
			}
		}
	}
	return nil
}

// checkFencing verifies I7 for one partition. A broker that is not registered counts as fenced.
//
// With broker 1 fenced:
//
//	leader 2,    ISR [2 3]           valid
//	leader 2,    ISR [1 2]           invalid: acks=all writes would wait for broker 1
//	leader none, ISR [1]             invalid: broker 1 would lead again even if it has lost power
//	leader none, ISR [], ELR [1]     valid
func checkFencing(unfenced func(int32) bool, p *Partition, object partitionName) *Violation {
	if p.Leader != NoLeader && !unfenced(p.Leader) {
		return violation(7, object.String(), "leader %d is fenced", p.Leader)
	}
	for _, id := range p.ISR {
		if !unfenced(id) {
			return violation(7, object.String(), "fenced broker %d is in ISR %v with leader %d and ELR %v",
				id, p.ISR, p.Leader, p.ELR)
		}
	}
	return nil
}

// fencingCache is a direct-mapped cache, indexed by the low bits of the broker id. A large entry looks up the same few
// brokers once for each partition, and the sorted map is too slow for that.
type fencingCache [32]struct {
	broker          int32
	known, unfenced bool
}

// unfenced reports whether a broker is registered and unfenced after the records so far.
func (f *fold) unfenced(broker int32) bool {
	s := &f.fencing[uint32(broker)%uint32(len(f.fencing))]
	if !s.known || s.broker != broker {
		s.broker, s.known, s.unfenced = broker, true, unfencedIn(f.img)(broker)
	}
	return s.unfenced
}

func unfencedIn(img *Image) func(int32) bool {
	return func(broker int32) bool {
		b, ok := img.brokers.Get(broker)
		return ok && !b.Fenced
	}
}

// unfencedCached is like unfencedIn, but looks each broker up only once.
func unfencedCached(img *Image) func(int32) bool {
	known, ask := make(map[int32]bool), unfencedIn(img)
	return func(broker int32) bool {
		up, ok := known[broker]
		if !ok {
			up = ask(broker)
			known[broker] = up
		}
		return up
	}
}
