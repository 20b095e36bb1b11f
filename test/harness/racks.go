package harness

import (
	"bufio"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// RackAwareSelector is the line of Options.Set that lets consumers read from a replica in their rack (KIP-392).
const RackAwareSelector = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"

// ConsumerBytes returns the bytes that consumers have read in their own rack, and in all. It adds up the metrics of the
// brokers, which must all run.
func (c *Cluster) ConsumerBytes() (sameRack, all float64) {
	c.t.Helper()
	for _, n := range c.ready.Nodes {
		if n.Role != localcluster.Broker {
			continue
		}
		response, err := statusClient.Get("http://" + n.Admin + "/metrics")
		if err != nil {
			c.t.Fatal(err)
		}
		lines := bufio.NewScanner(response.Body)
		for lines.Scan() {
			series, text, _ := strings.Cut(lines.Text(), " ")
			value, err := strconv.ParseFloat(text, 64)
			if err == nil && strings.HasPrefix(series, "skiff_broker_consumer_bytes_total{") {
				if all += value; strings.Contains(series, "same_rack") {
					sameRack += value
				}
			}
		}
		if response.Body.Close(); lines.Err() != nil {
			c.t.Fatal(lines.Err())
		}
	}
	return sameRack, all
}
