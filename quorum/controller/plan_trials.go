package controller

import "math"

// dice is a linear congruential generator, with Knuth's constants. math/rand would take a third of the search's time.
type dice uint64

// roll returns a number from 0 to n-1.
func (d *dice) roll(n int) int {
	*d = *d*6364136223846793005 + 1442695040888963407
	return int(uint64(*d) >> 32 * uint64(n) >> 32)
}

// exponential returns a number from 0 to 14 with the mean 1.
func (d *dice) exponential() float64 { return -math.Log(float64(d.roll(1<<20)+1) / (1 << 20)) }

// draw returns random steps that keep the racks and the topic's spread. The second or both may be zero.
func (t *trimmer) draw() (first, second replicaStep) {
	first = t.drawStep()
	if first.part == nil || !t.possible(first) {
		return replicaStep{}, second
	}
	topic := first.part.topic
	if len(topic.parts) == 1 {
		return first, second
	}
	mayGive, mayTake := t.mayChange(topic, first.from, -1), t.mayChange(topic, first.to, 1)
	if mayGive && mayTake && t.dice.roll(2) == 0 {
		return first, second
	}
	for range 4 {
		other := topic.parts[t.dice.roll(len(topic.parts))]
		switch second = (replicaStep{other, first.to, first.from}); {
		case other == first.part:
			continue
		case mayTake && (!mayGive || t.dice.roll(2) == 0): // any broker refills the source
			second.from = other.to[t.dice.roll(len(other.to))]
		case mayGive && t.dice.roll(2) == 0: // the destination passes a replica on to any broker
			second.to = t.drawDestination(other)
		}
		if t.possible(second) && (second.from == first.to || t.mayChange(topic, second.from, -1)) && (second.to == first.from || t.mayChange(topic, second.to, 1)) {
			return first, second
		}
	}
	return replicaStep{}, replicaStep{}
}

// drawStep returns a random step. Most change a planned copy, because only those can save anything.
func (t *trimmer) drawStep() replicaStep {
	part := t.movable[t.dice.roll(len(t.movable))]
	from := part.to[t.dice.roll(len(part.to))]
	if len(t.changed) > 0 && t.dice.roll(2) == 0 {
		i, last := t.dice.roll(len(t.changed)), len(t.changed)-1
		if part = t.changed[i]; !part.copies() {
			part.listed, t.changed[i], t.changed = false, t.changed[last], t.changed[:last]
			return replicaStep{}
		}
		for range 3 {
			if from = part.to[t.dice.roll(len(part.to))]; !part.wasOn(from) {
				break
			}
		}
	}
	return replicaStep{part, from, t.drawDestination(part)}
}

// drawDestination returns a random broker, and often one that the partition leaves.
func (t *trimmer) drawDestination(part *plannedPartition) *plannedBroker {
	if part.listed && t.dice.roll(2) == 0 {
		for _, b := range part.from {
			if b.open && !part.isOn(b) {
				return b
			}
		}
	}
	return t.open[t.dice.roll(len(t.open))]
}

// possible reports whether a trial may take a step. The ceilings cover the room, unless the broker chooses a directory.
func (t *trimmer) possible(s replicaStep) bool {
	return s.allowed() && s.from.open && (len(s.to.landing) < 2 || s.part.wasOn(s.to) || t.fits(s, replicaStep{}, fillEven))
}
