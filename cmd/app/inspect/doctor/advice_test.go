package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// smallMTU silently drops large writes.
type smallMTU struct{ net.Conn }

func (c smallMTU) Write(b []byte) (int, error) {
	if len(b) > 1400 {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestDoctorFindsANetworkThatDropsLargePackets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := configOf(replicatedCluster(t, 1, nil).Quorum)
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if err == nil && address == "b2:9092" {
				conn = smallMTU{conn}
			}
			return conn, err
		}
		checkCause(t, examine(t, cfg).Problems, finding.Address, "of broker 2 responds to a small request, but not")
	})
}

// Like librdkafka, the client reads the list of APIs and then keeps its connection.
func TestDoctorFindsAClientAtTheQuorumPort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		conn, err := configOf(c.Quorum).Dial(t.Context(), c.Quorum.Nodes[0].Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := wire.NewConn(conn, wire.Options{}).Request(t.Context(), &kmsg.ApiVersionsRequest{}); err != nil {
			t.Fatal(err)
		}
		const note = "is not the address of a broker"
		checkDoctor(t, c, "", "", note, "bootstrap.servers")
		time.Sleep(time.Minute)
		if text := examine(t, configOf(c.Quorum)).reportText(); strings.Contains(text, note) {
			t.Errorf("the note stays after the client has left: %s", text)
		}
	})
}

func TestARejectedCertificateIsNotBlamedOnTheNetwork(t *testing.T) {
	for _, failure := range []quorumv1.DialFailure{
		quorumv1.DialFailure_DIAL_FAILURE_SERVER_UNKNOWN_CA, quorumv1.DialFailure_DIAL_FAILURE_SERVER_HOST_NAME,
		quorumv1.DialFailure_DIAL_FAILURE_SERVER_EXPIRED, quorumv1.DialFailure_DIAL_FAILURE_SERVER_CERTIFICATE,
	} {
		checks := networkChecks("b1:9092", failure, true)
		if !strings.Contains(checks, "truststore") || strings.Contains(checks, "firewall") {
			t.Errorf("%s: the advice is to check %s", failure, checks)
		}
	}
}

func TestADeniedFileIsNotTreatedAsDamage(t *testing.T) {
	b := &probedBroker{Broker: &fsm.Broker{ID: 1}, health: &quorumv1.BrokerHealth{
		FailedReplicas: []*quorumv1.FailedReplica{{Topic: "t", Denied: true}},
	}}
	if fix := b.offlineReplicas(nil).Fix; !strings.Contains(fix, "limit") || strings.Contains(fix, "backup") {
		t.Errorf("the advice is %q", fix)
	}
}

func TestDoctorFindsAnAddressThatLeadsToAnotherBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := configOf(replicatedCluster(t, 1, nil).Quorum)
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return dial(ctx, strings.Replace(address, "b2:", "b1:", 1))
		}
		checkCause(t, examine(t, cfg).Problems, finding.Address,
			"broker 2 advertises b2:9092 for listener PLAINTEXT, but another broker")
	})
}

func TestDoctorFindsAListenerWithAnotherProtocol(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, func(cfg *brokerd.Config) {
			l := brokerd.Listener{Name: "CLIENT", Address: fmt.Sprint("b", cfg.NodeID, ":9094")}
			if cfg.NodeID != 2 {
				l.SecurityProtocol = protocolSSL // only in the metadata; this command has no TLS, and just connects
			}
			cfg.Listeners = append(cfg.Listeners, l)
		})
		checkDoctor(t, c, finding.Address, "listener CLIENT uses PLAINTEXT on broker 2, but SSL on the brokers 1")
	})
}

func TestDoctorNamesWhyAConsumerGetsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		send := func(req kmsg.Request) error {
			conn, err := configOf(c.Quorum).Dial(t.Context(), "b1:9092")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err = wire.NewConn(conn, wire.Options{}).Request(ctx, req)
			return err
		}
		fetch := &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxWaitMillis: 5000,
			MinBytes: 1 << 20, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{
				{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{{Partition: ledBy(t, c, 1), PartitionMaxBytes: 1 << 20}}},
			}}
		for range 10 {
			if send(fetch) == nil {
				t.Fatal("the fetch did not wait")
			}
		}
		if text := examine(t, configOf(c.Quorum)).reportText(); !strings.Contains(text, "while its request waited") {
			t.Errorf("the report lacks the closed connections: %s", text)
		}
		if err := errors.Join(send(&kmsg.DeleteTopicsRequest{TopicNames: []string{"orders"}}),
			send(&kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("orders")}}})); err != nil {
			t.Fatal(err)
		}
		checkDoctor(t, c, "", "", "topic orders was deleted", "skiff topic undelete orders")
	})
}

func TestDoctorDoesNotTakeARebalanceForHealth(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, func(cfg *brokerd.Config) { cfg.Groups.InitialRebalanceDelay = 5 * time.Minute })
		for _, broker := range []string{"b1:9092", "b2:9092", "b3:9092"} { // one of them is the coordinator
			conn, err := configOf(c.Quorum).Dial(t.Context(), broker)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = conn.Close() })
			client := wire.NewConn(conn, wire.Options{Timeout: time.Hour})
			if _, err := client.Request(t.Context(), &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			join := &kmsg.JoinGroupRequest{
				Group: "g", SessionTimeoutMillis: 300_000, ProtocolType: "consumer",
				Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
			}
			go func() { _, _ = client.Request(t.Context(), join) }() // it waits until the test ends
		}
		checkDoctor(t, c, "", "", "group g is rebalancing", "group.initial.rebalance.delay.ms")
		time.Sleep(10 * time.Second)
		checkDoctor(t, c, "", "", "a rebalance waits for group.initial.rebalance.delay.ms", "ends_in=4m")
	})
}

func TestDoctorNamesTheMemberThatARebalanceWaitsFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		for _, instance := range []string{"frozen", "waiting"} { // the first never joins again
			for _, broker := range []string{"b1:9092", "b2:9092", "b3:9092"} { // one of them is the coordinator
				conn, err := configOf(c.Quorum).Dial(t.Context(), broker)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = conn.Close() })
				client := wire.NewConn(conn, wire.Options{Timeout: time.Hour})
				if _, err := client.Request(t.Context(), &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				join := &kmsg.JoinGroupRequest{
					Version: 5, Group: "g", InstanceID: &instance, SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000,
					ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
				}
				go func() { _, _ = client.Request(t.Context(), join) }() // the second waits until the test ends
			}
			time.Sleep(12 * time.Second)
		}
		checkDoctor(t, c, "", "", "a rebalance waits for a member to join again", "instance=frozen")
	})
}
