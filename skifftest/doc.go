// Package skifftest starts a real Kafka-compatible cluster for a Go test, and injects faults into it.
//
//	func TestOrders(t *testing.T) {
//		cluster := skifftest.Start(t, skifftest.Brokers(3))
//		client, err := kgo.NewClient(kgo.SeedBrokers(cluster.BootstrapServers()...))
//		...
//		cluster.Broker(1).Kill()
//	}
//
// Every node is a separate process with its own directory and free loopback ports. Nothing needs to be installed: the
// test binary starts copies of itself, and this package's init function turns each copy into a node before TestMain
// runs. Init functions of other packages may run in those copies too.
//
// The cluster is removed when the test ends. If the test failed, the end of each node's log is printed. Methods fail
// the test with t.Fatal, so call them from the test's goroutine. The package needs Linux or macOS.
package skifftest
