package raftstore

// What the process tests need to read a vote without the code under test.
var (
	KeyCurrentTerm = keyCurrentTerm
	VoteKey        = voteKey
	EnginePath     = enginePath
)
