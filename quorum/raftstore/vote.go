package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// The two keys under which hashicorp/raft stores a vote.
var (
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
)

// voteKey replaces both keys. Its value is the term (8 bytes, big endian) followed by the candidate.
var voteKey = []byte("skiff-vote")

// errNotFound reports a missing key. Do not reword it: hashicorp/raft compares the text.
var errNotFound = errors.New("not found")

// isNotFound compares the text, because each engine has its own error value.
func isNotFound(err error) bool { return err != nil && err.Error() == errNotFound.Error() }

// vote makes Raft's vote atomic. hashicorp/raft writes the term first and the candidate second. A crash in
// between would pair the new term with the previous candidate, which would then get the vote without the log check of
// Raft §5.4.1. So vote buffers the term and writes both as one value.
//
// Only Raft's main goroutine calls the setters. The getters are safe for concurrent use.
type vote struct {
	held     uint64
	holding  bool
	store    func(key, value []byte) error
	retrieve func(key []byte) ([]byte, error)
}

func (v *vote) setTerm(term uint64) {
	v.held, v.holding = term, true
}

func (v *vote) setCandidate(candidate []byte) error {
	if !v.holding {
		return errors.New("write the vote: the candidate was set before the term")
	}
	value := append(binary.BigEndian.AppendUint64(nil, v.held), candidate...)
	if err := v.store(voteKey, value); err != nil {
		return err
	}
	v.holding = false
	return nil
}

func (v *vote) term() (uint64, error) {
	term, _, err := v.read()
	return term, err
}

func (v *vote) candidate() ([]byte, error) {
	_, candidate, err := v.read()
	return candidate, err
}

// read returns the vote on disk and ignores a buffered term.
func (v *vote) read() (term uint64, candidate []byte, err error) {
	value, err := v.retrieve(voteKey)
	if err != nil {
		return 0, nil, err
	}
	if len(value) < 8 {
		return 0, nil, fmt.Errorf("read the vote: got %d bytes, want at least 8", len(value))
	}
	return binary.BigEndian.Uint64(value), value[8:], nil
}

// VotedTerm returns the term of this node's last vote, or 0 if it has never voted.
func (s *Store) VotedTerm() (uint64, error) {
	term, err := s.vote.term()
	if isNotFound(err) {
		return 0, nil
	}
	return term, err
}
