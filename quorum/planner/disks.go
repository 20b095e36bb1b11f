package planner

import (
	"cmp"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// fillLevel selects one of the limits of a disk.
type fillLevel int

const (
	// fillEven limits the moves for topics and bytes. The gap to fillRelieved keeps them from returning the replicas of
	// a relief when the others shrink a little.
	fillEven fillLevel = iota
	// fillRelieved ends a relief. The gap to fillHigh keeps replicas that grow a little from starting the next one.
	fillRelieved
	// fillHigh starts a relief. It limits that relief's destinations, and those of a removal.
	fillHigh
	// fillUrgent limits the moves that restore copies or racks, which matter more than DiskLimitPercent.
	fillUrgent
	numFillLevels
)

// plannedDisk is one file system. All fields but leaving are bytes.
type plannedDisk struct {
	capacity, used int64
	// replicas is the part of used that is replicas. The rest is other files.
	replicas int64
	// peak is the usage once all running copies are complete, if no replica has left yet. final is the usage after
	// all running and planned moves, and before was final when the plan began.
	peak, final, before int64
	limits              [numFillLevels]int64
	// leaving is set if a running move frees space, and relieved if the plan moves replicas for that purpose.
	leaving, relieved bool
}

// loadDisks gives each broker its file systems, and returns all of them.
func (p *planner) loadDisks(usage Usage) []*plannedDisk {
	var disks []*plannedDisk
	shared := map[string]*plannedDisk{}
	for _, b := range p.brokers {
		b.diskOf = map[fsm.UUID]*plannedDisk{}
		for _, dir := range usage.Directories[b.id] {
			if dir.Capacity <= 0 {
				continue
			}
			d := shared[dir.FileSystem]
			if d == nil || dir.FileSystem == "" {
				d = &plannedDisk{}
				shared[dir.FileSystem], disks = d, append(disks, d)
			}
			if d.capacity == 0 || b.info.Active() { // the report of a fenced broker may be old
				used := dir.Capacity - dir.Free
				*d = plannedDisk{capacity: dir.Capacity, used: used, peak: used, final: used}
			}
			b.diskOf[dir.ID] = d
			if !slices.Contains(b.disks, d) {
				b.disks = append(b.disks, d)
			}
			if !slices.Contains(b.landing, d) && !slices.Contains(b.info.CordonedDirectories, dir.ID) {
				b.landing = append(b.landing, d)
			}
		}
	}
	return disks
}

// addReplica counts a replica that has present bytes now, and final bytes after the running move.
func (d *plannedDisk) addReplica(present, final int64) {
	d.replicas += present
	d.final += final - present
	d.peak += max(final-present, 0)
	d.leaving = d.leaving || final < present
}

// setLimits sets the limits to 72, 75, 80 and 90 % of the capacity, unless other files leave too little of that.
//
// Other files may fill 85 % of a laptop's disk, and no move can bring it to 80 %. The limits then divide the remaining
// 15 %, so that small replicas may arrive and large ones still leave.
func (d *plannedDisk) setLimits() {
	other := max(d.used-d.replicas, 0)
	high := d.capacity / 100 * DiskLimitPercent
	if other >= high {
		high = (other + d.capacity) / 2
	}
	relieved := max(d.capacity/100*(DiskLimitPercent-5), (other+high)/2)
	d.limits = [...]int64{relieved - (high-relieved)*3/5, relieved, high, (high + d.capacity) / 2}
	d.before = d.final
}

// percent rounds up, so that a disk above the limit never shows as 80 %.
func (d *plannedDisk) percent(bytes int64) int {
	return int((bytes*100 + d.capacity - 1) / d.capacity)
}

// disksOf returns the disk of the broker's replica. If the broker has yet to choose one, it returns all candidates.
func (b *plannedBroker) disksOf(state *fsm.Partition) []*plannedDisk {
	if len(b.disks) < 2 {
		return b.disks
	}
	if i := slices.Index(b.disks, b.diskOf[state.DirectoryOf(b.id)]); i >= 0 {
		return b.disks[i : i+1]
	}
	return b.landing
}

// disksOf is like plannedBroker.disksOf, also for a replica that is only planned. b may be nil.
func (p *planner) disksOf(part *plannedPartition, b *plannedBroker) []*plannedDisk {
	switch {
	case b == nil:
		return nil
	case len(b.disks) < 2:
		return b.disks
	case !part.wasOn(b):
		return b.landing
	}
	state, _ := part.topic.Partition(part.id)
	return b.disksOf(&state)
}

// charge adds bytes to the disk of a replica. A broker deals new replicas out to its directories, so each candidate
// gets an equal share.
func (p *planner) charge(part *plannedPartition, b *plannedBroker, bytes int64) {
	disks := p.disksOf(part, b)
	for _, d := range disks {
		d.final += bytes / int64(len(disks))
	}
}

// fits reports whether the destination stays within a limit after a step and its companion, which may be zero. The
// broker chooses the directory, so the replica must fit into each candidate.
func (p *planner) fits(s, companion replicaStep, level fillLevel) bool {
	if s.part == nil {
		return true
	}
	for _, d := range p.disksOf(s.part, s.to) {
		freed, frees := int64(0), false
		for _, other := range [...]replicaStep{s, companion} {
			if source := p.disksOf(other.part, other.from); len(source) == 1 && source[0] == d {
				freed, frees = freed+other.part.size, true
			}
		}
		if growth := s.part.size - freed; d.final+growth > d.limits[level] && (growth > 0 || !frees) {
			return false
		}
	}
	return true
}

// reserve takes the room for a move's copies, and reports whether they fit now. A replica frees its room only when the
// move is complete, so departures do not count. That makes every subset of the moves fit.
func (p *planner) reserve(part *plannedPartition, level fillLevel) bool {
	var taken []*plannedDisk
	ok := true
	for _, b := range part.to {
		if part.wasOn(b) {
			continue
		}
		for _, d := range p.disksOf(part, b) {
			limit := d.limits[level]
			if slices.ContainsFunc(part.from, func(old *plannedBroker) bool { return !part.isOn(old) && slices.Contains(p.disksOf(part, old), d) }) {
				limit = max(limit, (d.used+d.capacity)/2) // a move within one file system needs the room only briefly
			}
			d.peak += part.size
			taken, ok = append(taken, d), ok && d.peak <= limit
		}
	}
	if !ok {
		for _, d := range taken {
			d.peak -= part.size
		}
	}
	return ok
}

// relieveDisks moves replicas off each disk that is above fillHigh, or that running moves are taking down to
// fillRelieved.
func (p *planner) relieveDisks() {
	for _, level := range [...]fillLevel{fillRelieved, fillHigh} {
		for _, b := range p.brokers {
			for _, d := range b.disks {
				over := d.final > d.limits[fillHigh] || (d.leaving || d.relieved) && d.final > d.limits[level]
				if !over || p.countsOnly || !b.info.Active() {
					continue
				}
				p.relieve(b, d, level, func(part *plannedPartition) bool { return part.mayLeave(b) })
				// Settled replicas are the last resort, because they may return to the broker that they have just left. A
				// new broker has no others. They go only to disks that stay at fillRelieved, or full disks would pass them around.
				if level == fillRelieved && min(d.before, d.final) > d.limits[fillHigh] {
					p.relieve(b, d, level, func(part *plannedPartition) bool { return !part.fixed && part.isOn(b) })
				}
			}
		}
	}
}

// relieve takes a disk down to a level, and fills no other disk beyond it. It moves the largest replicas that are not
// too large, because the topic spread then suffers least. The last one is the smallest that is enough.
func (p *planner) relieve(b *plannedBroker, d *plannedDisk, level fillLevel, mayLeave func(*plannedPartition) bool) {
	parts := slices.DeleteFunc(slices.Clone(b.held), func(part *plannedPartition) bool {
		return part.size <= d.capacity>>20 || !slices.Contains(p.disksOf(part, b), d) // tiny replicas do not help
	})
	slices.SortStableFunc(parts, func(x, y *plannedPartition) int { return cmp.Compare(y.size, x.size) })
	var enough replicaStep
	for _, part := range parts {
		excess := d.final - d.limits[level]
		if excess <= 0 || enough.part != nil && enough.part.size <= excess+excess/2 && part.size < excess {
			break
		}
		if !mayLeave(part) {
			continue
		}
		s := p.destination(replicaStep{part: part, from: b}, level, func(to *plannedBroker) bool { return !slices.Contains(to.landing, d) })
		if s.to == nil || !s.keepsRacks() {
			continue
		}
		if d.relieved = true; part.size >= excess {
			enough = s
		} else {
			p.take(s)
		}
	}
	if d.final > d.limits[level] && enough.part != nil && p.fits(enough, replicaStep{}, level) {
		p.take(enough)
	}
}
