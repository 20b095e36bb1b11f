package main

import "time"

// network carries messages between processes in order, like TCP. Messages sent before a restart may arrive after newer
// ones. A message is lost silently if the link is cut when it is sent or when it arrives.
type network struct {
	s *Sim
	// cut counts the faults on each link, so that overlapping faults heal independently.
	cut map[[2]int]int
	// alone counts the faults that isolate each process.
	alone map[int]int
	// last is the latest arrival time on each connection.
	last map[connection]int64
	// slow multiplies every delay.
	slow int64
	// lossy drops one in this many messages; 0 drops nothing.
	lossy int
}

// connection identifies an ordered stream of messages. A restart of the sender opens a new one.
type connection struct {
	from, to int
	life     uint64
}

func newNetwork(s *Sim) *network {
	return &network{s: s, cut: map[[2]int]int{}, alone: map[int]int{}, last: map[connection]int64{}, slow: 1}
}

func way(a, b *proc) [2]int { return [2]int{min(a.index, b.index), max(a.index, b.index)} }

// reaches reports whether messages between two processes arrive.
func (n *network) reaches(a, b *proc) bool {
	return a == b || n.cut[way(a, b)] <= 0 && n.alone[a.index] <= 0 && n.alone[b.index] <= 0
}

// delay of one message.
func (n *network) delay() time.Duration {
	d := int64(100+n.s.rnd.IntN(900)) * int64(time.Microsecond)
	switch r := n.s.rnd.IntN(200); {
	case r == 0:
		d += int64(n.s.rnd.IntN(200)) * int64(time.Millisecond)
	case r < 10:
		d += int64(n.s.rnd.IntN(10)) * int64(time.Millisecond)
	}
	return time.Duration(d * max(n.slow, 1))
}

// send runs fn at the receiver when the message arrives.
func (n *network) send(from, to *proc, fn func()) {
	if !n.reaches(from, to) || !to.up || n.lossy > 0 && n.s.rnd.IntN(n.lossy) == 0 {
		return
	}
	pair := connection{from.index, to.index, from.life}
	at := max(n.s.agenda.now+int64(n.delay()), n.last[pair]+1)
	n.last[pair] = at
	n.s.agenda.at(at, to, func() {
		if n.reaches(from, to) {
			fn()
		}
	})
}

// stall delays a request at the server for some seconds with probability 1/oneIn, as a busy scheduler would. The
// request is served even if its client has died meanwhile.
func (n *network) stall(at *proc, oneIn int, serve func()) {
	if !n.s.raft.unruly || n.s.rnd.IntN(oneIn) != 0 {
		serve()
		return
	}
	n.s.agenda.after(n.s.between(0, 4*time.Second), at, serve)
}

// call sends a request. A caller that is still running gets either the response or a timeout, never both. Serve
// receives the function that sends the response.
func (n *network) call(from, to *proc, timeout time.Duration, serve func(answer func(func())), failed func()) {
	over, life := false, from.life
	n.send(from, to, func() {
		serve(func(answered func()) {
			n.send(to, from, func() {
				if !over && from.life == life { // the connection died with its owner
					over = true
					answered()
				}
			})
		})
	})
	n.s.agenda.after(timeout, from, func() {
		if !over {
			over = true
			failed()
		}
	})
}

func (n *network) cutWay(a, b *proc, by int) { n.cut[way(a, b)] += by }
func (n *network) isolate(p *proc, by int)   { n.alone[p.index] += by }
