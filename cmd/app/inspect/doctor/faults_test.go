package doctor

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// replicatedCluster has three brokers. Each leads one partition of the topic orders, which needs all three replicas.
func replicatedCluster(t *testing.T, controllers int, change func(*brokerd.Config)) *brokerdtest.Cluster {
	c := brokerdtest.New(t, controllers, 3, change)
	c.CreateTopic("orders", 3, 3, map[string]*string{"min.insync.replicas": new("3")})
	return c
}

// ledBy returns the partition of orders that a broker leads.
func ledBy(t *testing.T, c *brokerdtest.Cluster, broker int32) int32 {
	t.Helper()
	for n := range int32(3) {
		if c.Partition("orders", n).Leader == broker {
			return n
		}
	}
	t.Fatalf("broker %d leads no partition", broker)
	return -1
}

// checkExplain checks that explain finds its subject unhealthy, and prints text.
func checkExplain(t *testing.T, c *brokerdtest.Cluster, text string, q Question) {
	t.Helper()
	cluster := inspect.New(configOf(c.Quorum))
	defer cluster.Close()
	r, err := Explain(t.Context(), cluster, q)
	list := r.Value
	if err != nil || len(list) != 1 || list[0].Healthy || !strings.Contains(fmt.Sprint(list[0].Because), text) {
		t.Errorf("explain %+v: got %+v (%v), want %q", q, r, err, text)
	}
}

func produce(t *testing.T, c *brokerdtest.Cluster, topic string, partition int32, value []byte) {
	t.Helper()
	cl := c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	defer cl.Close()
	err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: partition, Value: value}).FirstErr()
	if err != nil {
		t.Fatal(err)
	}
}

// checkDoctor waits 15 s, which is half of replica.lag.time.max.ms.
func TestDoctorNamesACutLinkBeforeTheISRShrinks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		checkDoctor(t, c, "", "", "0 are below min.insync.replicas, 0 are under-replicated")
		c.Quorum.Net.Cut("b3", "b2")
		checkDoctor(t, c, finding.Link, "broker 3 at b3:9092",
			"broker 3 cannot", "broker 2 at b2:9092", "0 are under-replicated")
		for n := range int32(3) { // a follower that lacks no record stays in the ISR
			produce(t, c, "orders", n, nil)
		}
		time.Sleep(30 * time.Second)
		const cause = "broker 3 cannot connect to broker 2 at b2:9092"
		checkDoctor(t, c, finding.Link, "cannot connect",
			cause, "2 are below min.insync.replicas, 2 are under-replicated", "refuse writes with acks=all")
		checkExplain(t, c, cause, Question{Topic: fmt.Sprint("orders-", ledBy(t, c, 2))})
		checkExplain(t, c, cause, Question{Broker: new(int32(2))})
		c.Quorum.Net.Heal("b3", "b2")
		checkDoctor(t, c, "", "")
	})
}

func TestDoctorNamesALogThatCannotBeReadAndItsAdviceRepairsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		b, n := c.Broker(2), ledBy(t, c, 2)
		produce(t, c, "orders", n, []byte("kept"))
		checkDoctor(t, c, "", "")
		read := func() int {
			cl := c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {n: kgo.NewOffset().At(0)}}))
			defer cl.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			return cl.PollFetches(ctx).NumRecords()
		}
		segments, _ := filepath.Glob(filepath.Join(b.Dir, "partitions", fmt.Sprint("*-", n), "*.log"))
		if len(segments) != 1 || os.WriteFile(segments[0], make([]byte, 1000), 0o600) != nil {
			t.Fatalf("cannot damage one segment of %q", segments)
		}
		read()
		checkDoctor(t, c, finding.Disk, "damaged at offset 0",
			filepath.Base(filepath.Dir(segments[0])), "at least min.insync.replicas")

		lower := []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("2")}}
		if _, err := kadm.NewClient(c.Client()).AlterTopicConfigs(t.Context(), lower, "orders"); err != nil {
			t.Fatal(err)
		}
		checkDoctor(t, c, "", "")
		if read() != 1 {
			t.Error("the record cannot be read after the repair")
		}
	})
}

func TestDoctorNamesAHostThatFollowersCannotResolve(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		c := replicatedCluster(t, 1, func(cfg *brokerd.Config) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if broken.Load() && address == "b2:9092" {
					return nil, &net.DNSError{Name: "b2", Err: "no such host"}
				}
				return dial(ctx, address)
			}
		})
		broken.Store(true)
		time.Sleep(time.Second) // a dial that has passed the check must end before the reset
		c.Quorum.Net.Reset("b2")
		checkDoctor(t, c, finding.Link, "broker 1 cannot connect to broker 2 at b2:9092", "no such host", "fail too: 3")
		broken.Store(false)
		checkDoctor(t, c, "", "")
	})
}

func TestDoctorNamesTheLinkToTheController(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 3, nil)
		active := c.Quorum.Active()
		c.Quorum.Net.Cut("b2", active.Name)
		checkDoctor(t, c, finding.Link, fmt.Sprintf(
			"broker 2 runs, but cannot reach node %d, the active controller; it reaches the quorum nodes", active.ID))
		c.Quorum.Net.Heal("b2", active.Name)
		checkDoctor(t, c, "", "")
	})
}

func TestDoctorTellsAnUnreachableBrokerFromAnUnreachableNetwork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		c.Quorum.Net.Cut("b2", "tool")
		const cause = "broker 2 runs, but clients on this machine cannot reach its listener PLAINTEXT at b2:9092"
		checkDoctor(t, c, finding.Address, cause)
		checkExplain(t, c, cause, Question{Topic: fmt.Sprint("orders-", ledBy(t, c, 2))})
		c.Quorum.Net.Cut("b1", "tool")
		c.Quorum.Net.Cut("b3", "tool")
		checkDoctor(t, c, "", "", "this machine cannot reach it")
		cfg := configOf(c.Quorum)
		cfg.ClientAddresses = []string{"b1:9092"}
		checkCause(t, examine(t, cfg).Problems, finding.Address, "broker 1 runs, but clients")
	})
}

// A script that iterates over the lists fails on null.
func TestDoctorPrintsEmptyListsForAHealthyCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		report := examine(t, configOf(replicatedCluster(t, 1, nil).Quorum))
		if !report.Healthy || report.Problems == nil || report.Notes == nil {
			t.Errorf("got %#v, want a healthy report without a nil list", report)
		}
	})
}

func TestDoctorChecksTheCertificateOfEveryListener(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca, foreign := pkitest.New(t), pkitest.New(t)
		pairs := map[int32]*pki.KeyPair{}
		c := brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) {
			host := fmt.Sprint("b", cfg.NodeID)
			if pairs[cfg.NodeID] == nil {
				pairs[cfg.NodeID] = ca.Issue(pki.Broker(cfg.NodeID, host))
			}
			pair := pairs[cfg.NodeID]
			for i, name := range []string{"ADMIN", "PUBLIC"} {
				store, err := tlsfiles.Open(tlsfiles.Config{Listener: name, Key: tlsfiles.Source{Text: string(pair.KeyPEM) + string(pair.CertPEM)}}, nil)
				if err != nil {
					t.Fatal(err)
				}
				cfg.Listeners = append(cfg.Listeners, brokerd.Listener{
					Name: name, Address: fmt.Sprint(host, ":", 9094+i), SecurityProtocol: protocolSSL, Security: kafka.ListenerSecurity{TLS: store},
				})
				if pair = pairs[-cfg.NodeID]; pair == nil {
					pair = pairs[cfg.NodeID]
				}
			}
		})
		cfg := configOf(c.Quorum)
		path := filepath.Join(t.TempDir(), "client.properties")
		properties := "security.protocol=SSL\ncontroller.tls=off\nssl.truststore.type=PEM\nssl.truststore.location=" + ca.Write(t.TempDir(), pairs[1]).CA
		if err := os.WriteFile(path, []byte(properties), 0o600); err != nil {
			t.Fatal(err)
		}
		credentials, err := config.LoadClient(path)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Credentials = *credentials
		setPublic := func(id int32, pair *pki.KeyPair) {
			pairs[-id] = pair
			c.Crash(c.Broker(id))
			c.Start(c.Broker(id))
			time.Sleep(15 * time.Second)
		}
		checkCause(t, examine(t, cfg).Problems, "", "")
		swapped := cfg // on a listener that the command does not use itself
		swapped.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return cfg.Dial(ctx, strings.Replace(address, "b2:9095", "b1:9095", 1))
		}
		setPublic(1, ca.Issue(pki.Broker(1, "b1", "b2")))
		checkCause(t, examine(t, swapped).Problems, finding.Address, "b2:9095 for listener PUBLIC, but another broker")
		setPublic(2, ca.Issue(pki.Broker(2, "other")))
		checkCause(t, examine(t, cfg).Problems, finding.Certificate, "the certificate of broker 2: listener PUBLIC at b2:9095")
		for id := range int32(3) { // a CA that only the clients trust is no fault
			setPublic(id+1, foreign.Issue(pki.Broker(id+1, fmt.Sprint("b", id+1))))
		}
		checkCause(t, examine(t, cfg).Problems, "", "")
		setPublic(3, foreign.Issue(pki.Broker(3, "b3"), func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Minute) }))
		checkDoctor(t, c, "", "", "the certificate of broker 3 is valid only until")
		time.Sleep(time.Minute)
		checkDoctor(t, c, finding.Certificate, "the certificate of broker 3 on listener PUBLIC expired") // without credentials
	})
}

// A damaged record batch in the only in-sync replica fails the follower's fetch each time.
func TestAFollowerThatKeepsFailingIsInTheLogTheMetricsAndDoctor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { log.Close() })
		c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) {
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Warn})
		})
		c.CreateTopic("orders", 1, 2, map[string]*string{"min.insync.replicas": new("1")})
		leader := c.Leader("orders", 0)
		follower := c.Broker(3 - leader.ID)
		c.Crash(follower)
		c.AwaitISR("orders", 0, leader.ID)
		produce(t, c, "orders", 0, []byte("intact"))
		repair := replaceInLogs(t, leader.Dir, "intact", "broken")
		c.Start(follower)
		checkDoctor(t, c, finding.Disk,
			fmt.Sprintf("broker %d cannot use its replica of orders-0: damaged at offset 0", leader.ID))
		if n := follower.Status().Replicas.FetchFailing; n != 1 {
			t.Errorf("the metric counts %d failing partitions", n)
		}
		if text, err := os.ReadFile(log.Name()); err != nil ||
			bytes.Count(text, []byte("partition fetch keeps failing: partition=orders-0")) != 1 {
			t.Errorf("want one warning (%v):\n%s", err, text)
		}
		repair()
		checkDoctor(t, c, "", "")
	})
}

// replaceInLogs changes the one file below dir that contains old. The result undoes that.
func replaceInLogs(t *testing.T, dir, old, replacement string) (undo func()) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*", "*", "*.log"))
	for _, path := range paths {
		if data, err := os.ReadFile(path); err == nil && bytes.Contains(data, []byte(old)) {
			if err := os.WriteFile(path, bytes.Replace(data, []byte(old), []byte(replacement), 1), 0o600); err != nil {
				t.Fatal(err)
			}
			return func() { replaceInLogs(t, dir, replacement, old) }
		}
	}
	t.Fatalf("none of %q contains %q", paths, old)
	return nil
}

// throttle lets a broker copy one byte per second of a topic while it is out of sync.
func throttle(t *testing.T, c *brokerdtest.Cluster, topic string, broker int32) {
	t.Helper()
	admin := kadm.NewClient(c.Client())
	if _, err := admin.AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "follower.replication.throttled.replicas", Value: new("*")}}, topic); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.AlterBrokerConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "follower.replication.throttled.rate", Value: new("1")}}, broker); err != nil {
		t.Fatal(err)
	}
}

func TestDoctorFindsReplicasAndMovesThatDoNotCatchUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 1, 2, map[string]*string{"min.insync.replicas": new("1")})
		replicas := c.Partition("orders", 0).Replicas
		follower, target := c.Broker(replicas[1]), 6-replicas[0]-replicas[1]
		throttle(t, c, "orders", follower.ID)
		throttle(t, c, "orders", target)
		c.Crash(follower)
		for range 3 { // one fetch cannot return it all
			produce(t, c, "orders", 0, make([]byte, 900<<10))
		}
		time.Sleep(time.Second) // the ISR shrinks and the high watermark moves; the throttle ends beyond that
		c.Start(follower)
		time.Sleep(5 * time.Second)
		checkCause(t, examine(t, configOf(c.Quorum)).Problems, "", "")
		checkDoctor(t, c, finding.Replication,
			fmt.Sprintf("1 replicas of broker %d are not in their ISR, for example orders-0: its fetches succeed", follower.ID),
			"1 are under-replicated")
		// It catches up first; a throttled follower would hold the high watermark, and so hide the lag of the move.
		checkDoctor(t, c, "", "")

		var move kadm.AlterPartitionAssignmentsReq
		move.Assign("orders", 0, []int32{replicas[0], target})
		resp, err := kadm.NewClient(c.Client()).AlterPartitionAssignments(t.Context(), move)
		if err != nil || resp.Error() != nil {
			t.Fatal(err, resp.Error())
		}
		for range 25 { // faster than the throttle; its second transfer, after 10 s, may still reduce the lag
			produce(t, c, "orders", 0, make([]byte, 900<<10))
			time.Sleep(2 * time.Second)
		}
		report := examine(t, configOf(c.Quorum))
		if len(report.Problems) == 0 {
			t.Fatal(report, c.Describe())
		}
		checkCause(t, report.Problems[len(report.Problems)-1:], finding.Reassignment,
			fmt.Sprintf("1 partition to broker %d makes no progress", target))
	})
}

func TestDoctorRemembersTheFailedDirectoryOfABrokerThatHasExited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 3, func(cfg *brokerd.Config) { cfg.MetadataDir = t.TempDir() })
		b := c.Broker(2)
		if err := os.Rename(b.Dir, b.Dir+".unmounted"); err != nil {
			t.Fatal(err)
		}
		if c.Ended(b) == nil {
			t.Fatal("the broker exited without an error")
		}
		old := c.Quorum.Active()
		c.Quorum.Crash(old)
		time.Sleep(5 * time.Second)
		c.Quorum.Start(old)
		checkDoctor(t, c, finding.Disk, "log directory "+b.Dir+" of broker 2 has failed", "that was its last report")
		checkExplain(t, c, b.Dir, Question{Broker: new(int32(2))})
	})
}

func TestDoctorFindsAFailedBrokerBeforeItIsFenced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		b := c.Broker(1)
		c.Quorum.Net.Partition("tool", b.Name)
		checkDoctor(t, c, "", "", "this machine cannot reach it")
		c.Isolate(b)
		checkCause(t, examine(t, configOf(c.Quorum)).Problems, finding.NodeDown, "broker 1 has sent no heartbeat")
	})
}

func TestDoctorFindsARollback(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		q, n, backup := c.Quorum, c.Quorum.Nodes[0], t.TempDir()
		q.Crash(n)
		if err := os.CopyFS(backup, os.DirFS(n.Dir)); err != nil {
			t.Fatal(err)
		}
		q.Start(n)
		c.CreateTopic("newer", 12, 1, nil)
		q.Crash(n)
		time.Sleep(5 * time.Second)
		n.Dir = backup
		q.Start(n)
		checkDoctor(t, c, finding.RolledBack, "`skiff quorum recover --voters 101@c1:9093 --dry-run`",
			"waiting for a controller: 1]")
	})
}

func TestDoctorNamesPartitionsWithFewerReplicasThanMinISR(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, nil)
		c.CreateTopic("clicks", 3, 1, nil)
		c.CreateTopic("scratch", 1, 1, map[string]*string{"min.insync.replicas": new("1")})
		if _, err := kadm.NewClient(c.Client()).AlterBrokerConfigs(t.Context(),
			[]kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("2")}}); err != nil {
			t.Fatal(err)
		}
		checkDoctor(t, c, "", "", "3 partitions have fewer replicas than min.insync.replicas", "for example clicks-0")
	})
}
