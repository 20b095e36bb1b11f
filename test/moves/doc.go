// Package moves tests rolling restarts and reassignments on real processes under load.
//
// Its checker reads the output of `skiff history -o json`. It finds periods without a leader, missing changes, changes
// without a reason, and unbalanced leaders. Package records checks the data. `make long SUITE=moves` runs the full size, and `make
// test` a small one.
package moves
