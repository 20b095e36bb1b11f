package raftstore

// These let the process tests read a vote without using the code under test.
var (
	KeyCurrentTerm = keyCurrentTerm
	VoteKey        = voteKey
	BoltFileName   = boltFileName
)
