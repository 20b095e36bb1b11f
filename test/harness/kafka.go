package harness

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
)

// CheapJVM has the options of a JVM that starts quickly and does little work.
var CheapJVM = []string{"-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"}

// KafkaOptions describes a cluster of Apache Kafka.
type KafkaOptions struct {
	// Jars is the directory of Kafka's jars. If ZooKeeper is among them, the cluster uses it. Otherwise each broker is a
	// controller too.
	Jars string
	// Brokers is their number; 0 means 1. Their ids start at 1.
	Brokers int
	// Secure turns on ACLs, and adds a listener with TLS and SCRAM-SHA-512. Clients of the plain listener are super users.
	Secure bool
	// Set holds further key=value lines for every broker.
	Set []string
	// JVM replaces CheapJVM.
	JVM []string
}

// Kafka is a cluster of Apache Kafka.
type Kafka struct {
	// Servers has host:port of each broker's plain listener, and SecureServers that of its SASL_SSL listener.
	Servers, SecureServers []string
	// CAFile has the certificate of the CA of a secure cluster.
	CAFile string

	t         testing.TB
	options   KafkaOptions
	dir       string
	zooKeeper string // its address, or empty
	brokers   []*Process
}

// StartKafka starts Apache Kafka, and waits until every broker is ready.
func StartKafka(t testing.TB, o KafkaOptions) *Kafka {
	t.Helper()
	SkipIfShort(t)
	k := &Kafka{t: t, options: o, dir: NewDir(t), brokers: make([]*Process, cmp.Or(o.Brokers, 1))}
	if found, _ := filepath.Glob(filepath.Join(o.Jars, "zookeeper-*.jar")); len(found) > 0 {
		k.startZooKeeper()
	}
	controllers := make([]string, len(k.brokers))
	for i := range k.brokers {
		k.Servers, controllers[i] = append(k.Servers, FreeAddress(t)), FreeAddress(t)
	}
	var security []string
	if o.Secure {
		security = k.secure()
	}
	for i := range k.brokers {
		k.write(k.config(i+1), slices.Concat(k.settings(i+1, controllers), security, o.Set)...)
		if k.zooKeeper == "" {
			format := k.java("kafka.tools.StorageTool", "format", "-t", "c2tpZmYtdG9ybi1rYWZrYQ", "-c", k.config(i+1))
			if out, err := format.CombinedOutput(); err != nil {
				t.Fatalf("format Kafka's storage: %v\n%s", err, out[max(0, len(out)-2000):])
			}
		}
	}
	for i := range k.brokers {
		k.start(i + 1)
	}
	for i := range k.brokers {
		k.brokers[i].Await(t, "Kafka has started", func() bool { return k.started(i + 1) })
	}
	return k
}

func (k *Kafka) startZooKeeper() {
	k.zooKeeper = FreeAddress(k.t)
	host, port, _ := net.SplitHostPort(k.zooKeeper)
	config := filepath.Join(k.dir, "zookeeper.properties")
	k.write(config, "dataDir="+filepath.Join(k.dir, "zookeeper"), "clientPortAddress="+host, "clientPort="+port,
		"admin.enableServer=false", "forceSync=no")
	cmd := k.java("org.apache.zookeeper.server.ZooKeeperServerMain", config)
	StartProcess(k.t, cmd, filepath.Join(k.dir, "zookeeper.log")).AwaitLine(k.t, "binding to port")
}

// secure issues one certificate for all brokers, and returns the settings of a secure cluster.
func (k *Kafka) secure() []string {
	for range k.brokers {
		k.SecureServers = append(k.SecureServers, FreeAddress(k.t))
	}
	host, _, _ := net.SplitHostPort(k.SecureServers[0])
	ca := pkitest.New(k.t)
	pair := ca.Issue(pki.Broker(1, host))
	k.CAFile = ca.Write(k.dir, pair).CA
	authorizer := "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	if k.zooKeeper != "" {
		authorizer = "kafka.security.authorizer.AclAuthorizer"
	}
	// Kafka 2.8 reads an unencrypted key only from its configuration.
	oneLine := strings.NewReplacer("\n", " ").Replace
	return []string{
		"authorizer.class.name=" + authorizer, "super.users=User:ANONYMOUS", "ssl.keystore.type=PEM",
		"ssl.keystore.key=" + oneLine(string(pair.KeyPEM)), "ssl.keystore.certificate.chain=" + oneLine(string(pair.CertPEM)),
		"sasl.enabled.mechanisms=SCRAM-SHA-512",
		"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
	}
}

func (k *Kafka) settings(id int, controllers []string) []string {
	listeners, replicas := "listeners=PLAINTEXT://"+k.Servers[id-1], min(len(k.brokers), 3)
	if k.options.Secure {
		listeners += ",SASL_SSL://" + k.SecureServers[id-1]
	}
	lines := []string{
		"log.dirs=" + k.DataDir(id), "group.initial.rebalance.delay.ms=0", "log.cleaner.dedupe.buffer.size=16777216",
		"offsets.topic.num.partitions=3", fmt.Sprint("offsets.topic.replication.factor=", replicas),
		"transaction.state.log.num.partitions=3", fmt.Sprint("transaction.state.log.replication.factor=", replicas),
		fmt.Sprint("transaction.state.log.min.isr=", replicas/2+1),
	}
	if k.zooKeeper != "" {
		return append(lines, listeners, fmt.Sprint("broker.id=", id), "zookeeper.connect="+k.zooKeeper,
			"zookeeper.session.timeout.ms=9000", "zookeeper.connection.timeout.ms=60000")
	}
	var voters []string
	for i, address := range controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
	}
	return append(lines, listeners+",CONTROLLER://"+controllers[id-1], fmt.Sprint("node.id=", id),
		"process.roles=broker,controller", "controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
		"controller.quorum.voters="+strings.Join(voters, ","))
}

func (k *Kafka) write(path string, lines ...string) {
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		k.t.Fatal(err)
	}
}

func (k *Kafka) java(args ...string) *exec.Cmd {
	jvm := k.options.JVM
	if jvm == nil {
		jvm = CheapJVM
	}
	return exec.Command("java", slices.Concat(jvm, []string{"-cp", filepath.Join(k.options.Jars, "*")}, args)...)
}

func (k *Kafka) config(id int) string { return k.DataDir(id) + ".properties" }

func (k *Kafka) start(id int) {
	k.brokers[id-1] = StartProcess(k.t, k.java("kafka.Kafka", k.config(id)), k.DataDir(id)+".log")
}

func (k *Kafka) started(id int) bool {
	output := k.brokers[id-1].Output()
	return strings.Contains(output, "Kafka Server started") ||
		strings.Contains(output, fmt.Sprintf("[KafkaServer id=%d] started", id))
}

// DataDir returns log.dirs of a broker.
func (k *Kafka) DataDir(id int) string { return filepath.Join(k.dir, fmt.Sprint("kafka-", id)) }

// PID returns the process id of a broker.
func (k *Kafka) PID(id int) int { return k.brokers[id-1].PID() }

// Kill kills a broker.
func (k *Kafka) Kill(id int) { k.brokers[id-1].Kill() }

// Restart starts a broker again, and waits until it is ready.
func (k *Kafka) Restart(id int) {
	k.t.Helper()
	k.start(id)
	Eventually(k.t, readyTimeout, "Kafka has started again", func() error {
		p := k.brokers[id-1]
		if !p.Running() && p.Line("NodeExists") != "" { // ZooKeeper still has the session of the killed process
			k.start(id)
		} else if k.started(id) {
			return nil
		}
		return fmt.Errorf("see %s.log", k.DataDir(id))
	})
}
