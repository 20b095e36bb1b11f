// Package membership chooses the next change of Raft's configuration. It is pure: package quorum observes the nodes
// and carries out the steps.
//
// The metadata says which data directory must vote under each node id ([fsm.QuorumVoter]). That directory is the node
// id's target. Raft's configuration says which directories vote now. [Next] compares the two and returns one step. No
// progress is stored, so any controller can continue after a crash, and several changes can run side by side
// (docs/internals/design/voters.md#targets).
//
//	Joining --AddLearner--> Learner --Promote--> Voter
//	                           |                   |
//	                        Remove       Remove (a leader: Transfer first)
//
// Every step changes at most one voter. A majority before the step therefore overlaps with any majority after it
// (Ongaro's dissertation, section 4.1).
package membership
