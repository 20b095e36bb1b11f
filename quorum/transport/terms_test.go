package transport

import (
	"math"
	"testing"

	"github.com/hashicorp/raft"
)

// After a message with the highest possible term, no further election could succeed.
func TestImpossibleTermsAreRefused(t *testing.T) {
	a, b := endpoints(t)
	b.network.SetBlockedOnDisk(func() (uint64, bool) { return 7, false })
	id, address, head := b.self.ServerID(), b.self.ServerAddress(), header(a)
	for name, send := range map[string]func(term uint64) error{
		"heartbeat": func(term uint64) error {
			return a.network.AppendEntries(id, address,
				&raft.AppendEntriesRequest{RPCHeader: head, Term: term}, &raft.AppendEntriesResponse{})
		},
		"entries": func(term uint64) error {
			request := &raft.AppendEntriesRequest{RPCHeader: head, Term: term, PrevLogEntry: 3, PrevLogTerm: 1}
			return a.network.AppendEntries(id, address, request, &raft.AppendEntriesResponse{})
		},
		"vote": func(term uint64) error {
			return a.network.RequestVote(id, address,
				&raft.RequestVoteRequest{RPCHeader: head, Term: term}, &raft.RequestVoteResponse{})
		},
	} {
		if err := send(7 + termJumpMax); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, term := range []uint64{8 + termJumpMax, math.MaxUint64} {
			if send(term) == nil {
				t.Errorf("%s of term %d was taken by a node in term 7", name, term)
			}
		}
	}
	if heard := b.network.Heard(); heard.Term != 7+termJumpMax {
		t.Errorf("heard a leader of term %d", heard.Term)
	}
}

// Raft also adopts the term of a response.
func TestImpossibleTermsInAnswersAreErrors(t *testing.T) {
	book := &AddressBook{Overrides: map[int32]string{}}
	a, b := newEndpoint(t, 1, book), newEndpoint(t, 2, book)
	book.Overrides[2] = b.listener.Addr().String()
	go func() {
		rpc := <-b.network.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: math.MaxUint64}, nil)
	}()
	request := &raft.AppendEntriesRequest{RPCHeader: header(a), Term: 7}
	err := a.network.AppendEntries(b.self.ServerID(), b.self.ServerAddress(), request, &raft.AppendEntriesResponse{})
	if err == nil {
		t.Error("the answer was taken")
	}
}
