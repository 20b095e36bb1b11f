// Package moves tests rolling restarts, reassignments and the balancer on real processes under load.
//
// Its checker reads the output of `skiff history -o json`. It finds periods without a leader, missing changes, changes
// without a reason, and unbalanced leaders. Package records checks the data. `make long SUITE=moves` runs the full
// size, and `make test` a small one. `make long SUITE=balance` runs all cases of the balancer.
package moves
