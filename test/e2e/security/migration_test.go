package security

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	migratedTopic      = "migrated"
	migratedPartitions = 3
)

// migration is a plaintext cluster with a running producer.
type migration struct {
	*harness.Cluster
	t        *testing.T
	ca       *pkitest.CA
	producer *records.Producer
	// pids has the process that each node must still be running in.
	pids map[string]int
}

// The steps are those of "Switching a running cluster" in docs/operate/security.md.
func TestARunningClusterMovesToMutualTLS(t *testing.T) {
	t.Parallel()
	m := &migration{Cluster: harness.Start(t, harness.Options{}), t: t, ca: pkitest.New(t), pids: make(map[string]int)}
	skiff(t, m.Cluster, "topic", "create", migratedTopic, "--partitions", fmt.Sprint(migratedPartitions))
	finish := m.startProducer()
	for _, n := range m.Nodes() {
		files, _ := m.issue(n)
		m.configure(n, "tls.cert.file="+files.Cert, "tls.key.file="+files.Key, "tls.ca.file="+files.CA,
			"super.users=User:CN=admin", "tls.reload.interval.ms=3600000")
		m.pids[n.Name] = n.PID
	}

	m.roll(localcluster.Quorum, "controller.tls=accept")
	m.awaitPeers("the brokers count as plaintext peers", func(plaintext, unverified int32) bool {
		return plaintext >= 3 && unverified == 0
	})
	m.roll(localcluster.Broker, "controller.tls=required",
		"listeners=PLAINTEXT://ADDRESS,INTERNAL://127.0.0.1:0", "follower.listeners=PLAINTEXT,INTERNAL",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:SSL",
		"listener.name.internal.ssl.client.auth=required", "inter.broker.listener.name=PLAINTEXT")
	m.awaitPeers("all peers are verified", func(plaintext, unverified int32) bool { return plaintext+unverified == 0 })
	m.roll(localcluster.Quorum, "controller.tls=required")
	m.roll(localcluster.Broker, "inter.broker.listener.name=INTERNAL")
	m.roll(localcluster.Broker, "follower.listeners=")

	plaintext := m.quorumClient(nil)
	harness.Eventually(t, patience, "plaintext is refused", func() error {
		_, err := plaintext.QuorumStatus(t.Context(), m.Controllers()[0])
		if err == nil || !strings.Contains(client.Reason(err), "requires TLS") {
			return fmt.Errorf("got the error %w", err)
		}
		return nil
	})
	for _, n := range m.Nodes() {
		m.renewBySignal(n)
	}
	m.awaitHealthy()
	finish()
}

func (m *migration) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// startProducer returns a function that stops the producer and checks that no record has failed or is lost.
func (m *migration) startProducer() (finish func()) {
	var err error
	m.producer, err = records.NewProducer(records.ProducerOptions{
		Seeds: m.BootstrapServers(), Topic: migratedTopic, InFlight: 1000, PerSecond: 1000, ValueBytes: 100,
		Client: []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond)},
	})
	m.check(err)
	m.t.Cleanup(m.producer.Close)
	m.AwaitAgreement(patience) // every broker has the topic
	running, stop := context.WithCancel(m.t.Context())
	done := make(chan error, 1)
	go func() { done <- m.producer.Run(running, m.t.Context()) }()
	m.awaitHealthy()
	return func() {
		stop()
		m.check(<-done)
		ctx, cancel := context.WithTimeout(m.t.Context(), patience)
		defer cancel()
		read, err := records.ReadAll(ctx, m.BootstrapServers(), migratedTopic)
		m.check(err)
		for _, violation := range records.Check(m.producer.Acked(), read) {
			m.t.Error(violation)
		}
		m.t.Logf("%d records sent, %d acknowledged, %d read", m.producer.Sent(), len(m.producer.Acked()), len(read))
	}
}

// issue writes a new certificate for a node.
func (m *migration) issue(n localcluster.Node) (pkitest.Files, *pki.KeyPair) {
	holder := pki.Broker(n.ID, "127.0.0.1")
	if n.Role == localcluster.Quorum {
		holder = pki.Controller(n.ID, "127.0.0.1")
	}
	dir, pair := filepath.Join(m.Dir(), "certificates", n.Name), m.ca.Issue(holder)
	m.check(os.MkdirAll(dir, 0o700))
	return m.ca.Write(dir, pair), pair
}

// configure appends lines to a node's file. ADDRESS stands for the node's first listener.
func (m *migration) configure(n localcluster.Node, lines ...string) {
	path := filepath.Join(m.Dir(), "conf", n.Name+".properties")
	text, err := os.ReadFile(path)
	m.check(err)
	m.check(os.WriteFile(path,
		fmt.Appendln(text, strings.ReplaceAll(strings.Join(lines, "\n"), "://ADDRESS", "://"+n.Addresses[0])), 0o600))
}

// roll restarts the nodes of a role one at a time, with more lines in their configuration.
func (m *migration) roll(role string, lines ...string) {
	for _, n := range m.Nodes() {
		if n.Role == role {
			m.configure(n, lines...)
			m.StopNode(n.Name)
			m.Restart(n.Name)
			m.pids[n.Name] = m.Node(n.Name).PID
			m.awaitHealthy()
		}
	}
}

// awaitHealthy waits until every ISR is full and every partition has acknowledged more records.
func (m *migration) awaitHealthy() {
	m.AwaitAgreement(patience)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(m.BootstrapServers()...), kgo.MetadataMinAge(10*time.Millisecond))
	m.check(err)
	defer kafka.Close()
	before := m.producer.Reached()
	harness.Eventually(m.t, patience, "every partition is in sync and receives records", func() error {
		m.check(m.producer.Err())
		topics, err := kadm.NewClient(kafka).ListTopics(m.t.Context(), migratedTopic)
		if err != nil {
			return err
		}
		for id := range int32(migratedPartitions) {
			isr, added := topics[migratedTopic].Partitions[id].ISR, m.producer.Reached()[id]-before[id]
			if len(isr) < 3 || added == 0 {
				return fmt.Errorf("partition %d has the ISR %v and %d new records", id, isr, added)
			}
		}
		return nil
	})
	for _, n := range m.Nodes() {
		if pid, known := m.pids[n.Name]; known && n.PID != pid {
			m.t.Fatalf("%s has exited on its own", n.Name)
		}
	}
}

func (m *migration) quorumClient(store *tlsfiles.Store) *client.Client {
	c, err := client.New(client.Config{Controllers: m.Controllers(), TLS: store})
	m.check(err)
	m.t.Cleanup(func() { c.Close() })
	return c
}

// awaitPeers waits for a condition on the sums of skiff_plaintext_peers and skiff_unverified_peers.
func (m *migration) awaitPeers(what string, reached func(plaintext, unverified int32) bool) {
	f := m.ca.Write(m.t.TempDir(), m.ca.Issue(pki.Client("admin")))
	store, err := tlsfiles.Open(tlsfiles.Config{
		Key: tlsfiles.Source{File: f.Key}, Chain: tlsfiles.Source{File: f.Cert}, Trust: tlsfiles.Source{File: f.CA},
	}, nil)
	m.check(err)
	admin := m.quorumClient(store)
	harness.Eventually(m.t, patience, what, func() error {
		var plaintext, unverified int32
		for _, address := range m.Controllers() {
			status, err := admin.QuorumStatus(m.t.Context(), address)
			if err != nil {
				return err
			}
			plaintext, unverified = plaintext+status.GetTls().GetPlaintextPeers(), unverified+
				status.GetTls().GetUnverifiedPeers()
		}
		if !reached(plaintext, unverified) {
			return fmt.Errorf("%d plaintext and %d unverified peers", plaintext, unverified)
		}
		return nil
	})
}

// renewBySignal replaces a node's certificate, sends SIGHUP, and waits until /status shows the new one.
func (m *migration) renewBySignal(n localcluster.Node) {
	_, pair := m.issue(n)
	want := fmt.Sprintf("%x", sha256.Sum256(pair.TLS.Leaf.Raw))
	m.check(syscall.Kill(m.pids[n.Name], syscall.SIGHUP))
	harness.Eventually(m.t, patience, n.Name+" uses its new certificate", func() error {
		status, err := m.Status(n.Name)
		if err == nil &&
			(len(status.TLS) == 0 || slices.ContainsFunc(status.TLS, func(s tlsfiles.Status) bool {
				return s.Certificate.Fingerprint != want
			})) {
			return fmt.Errorf("/status has %+v", status.TLS)
		}
		return err
	})
}
