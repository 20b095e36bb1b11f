// Package quorumtest runs real quorum nodes, with Raft, stores on disk and gRPC, on an in-memory network. In a
// testing/synctest bubble their timeouts take no real time.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := quorumtest.New(t, 3, nil)
//		c.Isolate(c.Active()) // the other two elect a leader
//		...
//	})
//
// A bubble's clock advances only when all goroutines are durably blocked, and waiting for a mutex does not count.
// Holding a mutex across a wait therefore hangs the test. Disk syncs take real time but no virtual time. Runs are not
// reproducible, because goroutine scheduling varies.
package quorumtest
