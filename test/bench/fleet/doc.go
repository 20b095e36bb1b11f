// Package fleet measures how long 1,000 simulated brokers need to join a quorum of real processes. It asserts no
// figure. Run it with `make bench SUITE=fleet`. It needs Linux, where every address of 127.0.0.0/8 is local.
package fleet
