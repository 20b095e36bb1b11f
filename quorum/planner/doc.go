// Package planner computes the replica moves that balance a cluster.
//
// [Plan] takes an image and the [Usage] of the brokers' disks, and returns a [Proposal]. It is pure and deterministic,
// and it starts nothing. The balancer in package controller calls it outside the event loop, and decides which moves
// start. `skiff reassign plan` calls it to write a plan for an operator.
//
// plan.go has the rules and their order, and state.go the assignment that the search changes. place.go, disks.go,
// level.go, bytes.go and leaders.go apply the rules. reasons.go turns the result into moves and explains each.
package planner
