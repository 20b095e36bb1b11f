package harness

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// StartKafka starts Apache Kafka from a directory of jars, as one process that is broker 1 and the controller. It
// returns the broker's address. Each setting is a further key=value line.
func StartKafka(t *testing.T, jars string, settings ...string) string {
	t.Helper()
	dir, broker, controller := NewDir(t), FreeAddress(t), FreeAddress(t)
	config := filepath.Join(dir, "server.properties")
	err := os.WriteFile(config, fmt.Appendf(nil, `node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.quorum.voters=1@%[2]s
controller.listener.names=CONTROLLER
log.dirs=%s/data
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=3
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
%s
`, broker, controller, dir, strings.Join(settings, "\n")), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	java := func(args ...string) *exec.Cmd {
		return exec.Command("java",
			append([]string{"-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*")}, args...)...)
	}
	format := java("kafka.tools.StorageTool", "format", "-t", "c2tpZmYtdG9ybi1rYWZrYQ", "-c", config)
	if out, err := format.CombinedOutput(); err != nil {
		t.Fatalf("format Kafka's storage: %v\n%s", err, out)
	}
	StartProcess(t, java("kafka.Kafka", config), filepath.Join(dir, "kafka.log")).Await(t, "Kafka's port", func() bool {
		conn, err := net.Dial("tcp", broker)
		return err == nil && conn.Close() == nil
	})
	return broker
}
