package quorum_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// kafkaClient sends the requests of kafka-metadata-quorum.sh to one quorum node.
type kafkaClient struct {
	t    *testing.T
	conn *wire.Conn
}

func dialKafka(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node) kafkaClient {
	conn, err := wire.Dial(t.Context(), n.Addr, wire.Options{Dial: c.Net.Host("caller").Dial, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return kafkaClient{t, conn}
}

func (q *tlsQuorum) dialKafka(user string) kafkaClient {
	conn, err := q.dialTLS(q.ca.Issue(pki.Client(user)))
	q.want(err, "")
	return kafkaClient{q.t, wire.NewConn(conn, wire.Options{Timeout: time.Minute})}
}

func (k kafkaClient) send(req kmsg.Request) kmsg.Response {
	k.t.Helper()
	resp, err := k.conn.Request(k.t.Context(), req)
	if err != nil {
		k.t.Fatalf("%T: %v", req, err)
	}
	return resp
}

func (k kafkaClient) describeCluster() *kmsg.DescribeClusterResponse {
	k.t.Helper()
	return k.send(&kmsg.DescribeClusterRequest{Version: 2, EndpointType: 2}).(*kmsg.DescribeClusterResponse)
}

func (k kafkaClient) describeQuorum() *kmsg.DescribeQuorumResponse {
	k.t.Helper()
	topic := kmsg.DescribeQuorumRequestTopic{Topic: quorumapi.MetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}
	return k.send(&kmsg.DescribeQuorumRequest{
		Version: 2, Topics: []kmsg.DescribeQuorumRequestTopic{topic},
	}).(*kmsg.DescribeQuorumResponse)
}

func (k kafkaClient) add(n *quorumtest.Node) error {
	k.t.Helper()
	return kerr.ErrorForCode(k.send(&kmsg.AddRaftVoterRequest{
		VoterID: n.ID, VoterDirectoryID: peerOf(n).Directory,
		Listeners: []kmsg.AddRaftVoterRequestListener{{Host: n.Name, Port: uint16(n.Port)}},
	}).(*kmsg.AddRaftVoterResponse).ErrorCode)
}

func (k kafkaClient) remove(n *quorumtest.Node) error {
	k.t.Helper()
	return kerr.ErrorForCode(k.send(&kmsg.RemoveRaftVoterRequest{
		VoterID: n.ID, VoterDirectoryID: peerOf(n).Directory,
	}).(*kmsg.RemoveRaftVoterResponse).ErrorCode)
}

func (k kafkaClient) voters() (ids []int32) {
	k.t.Helper()
	for _, v := range k.describeQuorum().Topics[0].Partitions[0].CurrentVoters {
		ids = append(ids, v.ReplicaID)
	}
	slices.Sort(ids)
	return ids
}

func wantKafkaError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestKafkaClientsChangeTheVotersWithoutABroker(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		leader := c.Active()
		other := c.Others(leader)[0]
		active, follower, added := dialKafka(t, c, leader), dialKafka(t, c, other), c.Add(104)

		cluster := follower.describeCluster()
		if first := cluster.Brokers[0]; cluster.ControllerID != leader.ID ||
			len(cluster.Brokers) != 3 || cluster.ClusterID != leader.Image().ClusterID() ||
			first.NodeID != leader.ID || fmt.Sprint(first.Host, ":", first.Port) != leader.Addr {
			t.Errorf("%s leads, but a follower describes %+v", leader.Name, cluster)
		}
		wantKafkaError(t, "add on a follower", follower.add(added), kerr.NotController)
		wantKafkaError(t, "add", active.add(added), nil)
		wantKafkaError(t, "add again", active.add(added), kerr.DuplicateVoter)
		if got := follower.voters(); !slices.Equal(got, []int32{101, 102, 103, 104}) {
			t.Errorf("voters %v", got)
		}

		// The leader hands over before its removal, and must still respond before it exits.
		wantKafkaError(t, "remove the leader", active.remove(leader), nil)
		if err := c.Ended(leader); err == nil || !strings.Contains(err.Error(), "no longer a member") {
			t.Errorf("the removed node ended with %v", err)
		}
		if got := follower.voters(); len(got) != 3 || slices.Contains(got, leader.ID) {
			t.Errorf("voters %v after the removal of %d", got, leader.ID)
		}
	})
}

func TestAWaitingKafkaRequestDoesNotDelayAStop(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		learner := c.AddLearner(104)
		leader := c.Active()
		client, ended := dialKafka(t, c, leader), make(chan struct{})
		go func() {
			defer close(ended)
			resp, err := client.conn.Request(t.Context(), &kmsg.AddRaftVoterRequest{
				VoterID: 104, VoterDirectoryID: peerOf(learner).Directory,
				Listeners: []kmsg.AddRaftVoterRequestListener{{Host: learner.Name, Port: uint16(learner.Port)}},
			})
			if err == nil && resp.(*kmsg.AddRaftVoterResponse).ErrorCode == 0 {
				t.Error("the request succeeded, although the node does not vote")
			}
		}()
		time.Sleep(time.Second)
		began := time.Now()
		if err := c.Terminate(leader); err != nil || time.Since(began) > 5*time.Second {
			t.Errorf("stopped after %v with %v", time.Since(began), err)
		}
		<-ended
	})
}

// A recovery replaces the member without a restart. A monitor that kept its connection would see the old one for ever.
func TestARecoveryClosesKafkaConnections(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		survivor := c.Nodes[0]
		c.Wipe(c.Nodes[1])
		c.Wipe(c.Nodes[2])
		time.Sleep(3 * time.Second)
		monitor := dialKafka(t, c, survivor)
		monitor.describeQuorum()
		if _, err := bootstrap.Recover(t.Context(), c.Voters(), bootstrap.Recovery{}, c.BootstrapOptions()); err != nil {
			t.Fatal(err)
		}
		c.AwaitSame()
		if _, err := monitor.conn.Request(t.Context(), &kmsg.ApiVersionsRequest{}); err == nil {
			t.Errorf("the old connection is still served: %+v", monitor.describeQuorum())
		}
		if p := dialKafka(t, c, survivor).describeQuorum().Topics[0].Partitions[0]; p.LeaderID != c.Active().ID {
			t.Errorf("a new connection got %+v", p)
		}
	})
}

func TestKafkaRequestsNeedTheRightsOfTheirGRPCMethods(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true, AllowIfNoACL: true})
		added, alice := q.Add(102), q.dialKafka("alice")
		denied := kerr.ClusterAuthorizationFailed
		cluster := alice.describeCluster()
		if cluster.ErrorCode != denied.Code || cluster.ClusterID != "" || len(cluster.Brokers) > 0 {
			t.Errorf("without a right: %+v", cluster)
		}
		described := alice.describeQuorum()
		if described.ErrorCode != denied.Code || len(described.Topics)+len(described.Nodes) > 0 {
			t.Errorf("without a right: %+v", described)
		}
		q.allow("alice", authorizer.Describe, authorizer.Cluster())
		if got := alice.voters(); !slices.Equal(got, []int32{101}) || alice.describeCluster().ControllerID != 101 {
			t.Errorf("voters %v", got)
		}
		wantKafkaError(t, "add with Describe", alice.add(added), denied)
		wantKafkaError(t, "remove with Describe", alice.remove(q.Nodes[0]), denied)
		q.allow("alice", authorizer.Alter, authorizer.Cluster())
		wantKafkaError(t, "add with Alter", alice.add(added), nil)
		wantKafkaError(t, "remove as a super user", q.dialKafka("admin").remove(added), nil)

		admin := q.connect(q.as(pki.Client("admin")))
		history, err := q.call(admin, "History", "")
		q.want(err, "")
		if !strings.Contains(history, "User:CN=alice") {
			t.Errorf("the history does not name the user:\n%s", history)
		}
		if resp, err := dialKafka(t, q.Cluster, q.Nodes[0]).conn.Request(t.Context(),
			&kmsg.ApiVersionsRequest{}); err == nil {
			t.Errorf("plaintext got %+v", resp)
		}
	})
}

// ApiVersions needs no right.
// Without a limit, 200 such connections keep Raft from the processors until the leader steps down.
func TestPipelinedKafkaRequestsAreServedSlowly(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		const requests = 200
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		conn, err := q.dialTLS(q.ca.Issue(pki.Client("mallory")))
		q.want(err, "")
		defer conn.Close()
		began := time.Now()
		_, err = conn.Write(slices.Repeat(wire.FormatRequest(&kmsg.ApiVersionsRequest{}, "test", 1), requests))
		q.want(err, "")
		for range requests {
			_, err := wire.ReadFrame(conn, 1<<10)
			q.want(err, "")
		}
		if took := time.Since(began); took < 2*time.Second {
			t.Errorf("%d requests were served in %v", requests, took)
		}
	})
}

func TestOtherKafkaClientsAreClosedAndLogged(t *testing.T) {
	t.Parallel()
	const needsBroker = "point the client at a broker"
	apiVersions := string(wire.FormatRequest(&kmsg.ApiVersionsRequest{}, "test", 1))
	for name, tc := range map[string]struct{ sends, logs string }{
		"Metadata": {string(wire.FormatRequest(&kmsg.MetadataRequest{}, "test", 1)), needsBroker},
		"a newer version": {string(wire.FormatRequest(&kmsg.RemoveRaftVoterRequest{Version: 1},
			"test", 1)), "RemoveRaftVoter has version 1, expected 0 to 0"},
		"a frame of 8 MiB": {"\x00\x80\x00\x00", "invalid frame size 8388608"},
		"only ApiVersions": {apiVersions, needsBroker},
		"half a frame":     {apiVersions + apiVersions[:6], ""},
	} {
		bubble(t, func(t *testing.T) {
			q := newTLSQuorum(t, 1, "off", access.Settings{})
			began := time.Now()
			conn, err := q.Net.Host("caller").Dial(t.Context(), q.Nodes[0].Addr)
			q.want(err, "")
			defer conn.Close()
			fmt.Fprint(conn, tc.sends)
			limit := 5 * time.Second
			if tc.sends == apiVersions {
				limit += time.Second // the node waits 5 s for the next request
			}
			if _, err := io.ReadAll(conn); time.Since(began) > limit {
				t.Errorf("%s: closed after %v with %v", name, time.Since(began), err)
			}
			if tc.logs != "" {
				q.wantLogged(tc.logs, 1)
			}
		})
	}
	bubble(t, func(t *testing.T) { // a producer reads the list of APIs, and gives up
		q := newTLSQuorum(t, 1, "off", access.Settings{})
		producer := dialKafka(t, q.Cluster, q.Nodes[0])
		resp := producer.send(&kmsg.ApiVersionsRequest{Version: 3}).(*kmsg.ApiVersionsResponse)
		if len(resp.ApiKeys) != 5 || len(resp.FinalizedFeatures) == 0 {
			t.Errorf("got %+v", resp)
		}
		producer.conn.Close()
		time.Sleep(time.Second)
		q.wantLogged(needsBroker, 1)
	})
}
