// Package balancing tests the controller's balancing from random starts, in virtual time.
//
// The active controller, its decisions and the fold are the real code. Brokers are models that copy bytes at a fixed
// rate and hold no records, so that a start with terabytes takes a fraction of a second. Controllers fail over and
// brokers restart during the moves. The package has only tests; docs/internals/testing.md lists their checks.
package balancing
