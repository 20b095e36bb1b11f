package quorum

import (
	"fmt"
	"sync"
	"time"

	"github.com/skiffmq/skiff/quorum/active"
)

// ProposalGate lets a test delay proposals on their way to Raft, and leadership notifications on their way to the
// controller.
type ProposalGate struct {
	mu     sync.Mutex
	closed bool            // guarded by mu
	held   []*heldProposal // guarded by mu
	hints  chan struct{}   // blocks notifications until it is closed; may be nil; guarded by mu
}

// heldProposal waits for Release. It still times out, as active.Log requires.
type heldProposal struct {
	log     active.Log
	entry   []byte
	timeout time.Duration
	answer  chan active.Answer
	once    sync.Once
}

// Under installs the gate in a node's configuration.
func (s *ProposalGate) Under(cfg *Config) {
	cfg.log = func(log active.Log) active.Log { return &gatedLog{gate: s, log: log} }
	cfg.hint = s.awaitHints
}

// SetDepth sets how many entries the controller may have in flight.
func SetDepth(cfg *Config, depth int) { cfg.depth = depth }

// Close holds back every proposal from now on.
func (s *ProposalGate) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// Open lets new proposals pass. It does not release the held ones.
func (s *ProposalGate) Open() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = false
}

// Held is how many proposals are held back.
func (s *ProposalGate) Held() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.held)
}

// Release submits the n oldest held proposals to Raft.
func (s *ProposalGate) Release(n int) {
	s.mu.Lock()
	released := s.held[:n:n]
	s.held = s.held[n:]
	s.mu.Unlock()
	for _, p := range released {
		answers := p.log.Propose(p.entry, p.timeout)
		go func() { p.complete(<-answers) }()
	}
}

// Lose drops the n oldest held proposals. They fail as not appended, or just time out if silently is set.
func (s *ProposalGate) Lose(n int, silently bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.held[:n] {
		if !silently {
			p.complete(active.Answer{Err: fmt.Errorf("%w: it was lost", active.ErrNotAppended)})
		}
	}
	s.held = s.held[n:]
}

// Swap moves the newest held proposal to the front.
func (s *ProposalGate) Swap() {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.held) - 1
	s.held = append([]*heldProposal{s.held[last]}, s.held[:last]...)
}

// HoldHints blocks leadership notifications until release is called.
func (s *ProposalGate) HoldHints() (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hints := make(chan struct{})
	s.hints = hints
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.hints == hints {
			s.hints = nil
			close(hints)
		}
	}
}

func (s *ProposalGate) awaitHints() {
	s.mu.Lock()
	hints := s.hints
	s.mu.Unlock()
	if hints != nil {
		<-hints
	}
}

func (p *heldProposal) complete(a active.Answer) { p.once.Do(func() { p.answer <- a }) }

// gatedLog is a log behind a gate.
type gatedLog struct {
	gate *ProposalGate
	log  active.Log
}

func (l *gatedLog) Propose(entry []byte, timeout time.Duration) <-chan active.Answer {
	s := l.gate
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		return l.log.Propose(entry, timeout)
	}
	p := &heldProposal{log: l.log, entry: entry, timeout: timeout, answer: make(chan active.Answer, 1)}
	s.held = append(s.held, p)
	time.AfterFunc(timeout, func() { p.complete(active.Answer{Err: fmt.Errorf("%w: it is held back", active.ErrUnknown)}) })
	return p.answer
}
