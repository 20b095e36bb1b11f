package quorum_test

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

// register registers a broker that sends no heartbeats, and returns its epoch.
func (q *tlsQuorum) register(conn *grpc.ClientConn, id int32) (int64, error) {
	resp, err := controllerv1.NewBrokerServiceClient(conn).Register(q.t.Context(), &controllerv1.RegisterRequest{
		BrokerId: id, IncarnationId: fsm.RandomUUID(rand.Reader).Bytes(),
		PreviousBrokerEpoch: -1, Directories: [][]byte{fsm.UUID{9, byte(id)}.Bytes()},
		Listeners: []*metadatav1.Listener{
			{Name: "SSL", Host: fmt.Sprint("b", id), Port: 9092},
		}, Features: fsm.FeaturesProto(fsm.Supported()),
	})
	return resp.GetBrokerEpoch(), err
}

func forwardedBy(id int32, epoch int64) string {
	return fmt.Sprintf("forwarded_by {broker_id: %d broker_epoch: %d metadata_offset: 1000}", id, epoch)
}

func (q *tlsQuorum) deny(as *tlsfiles.Store, name string) error {
	c, err := client.New(client.Config{Controllers: []string{q.Nodes[0].Addr}, Dial: q.Net.Host("caller").Dial, TLS: as})
	q.want(err, "")
	defer c.Close()
	_, err = c.DenyCertificate(q.t.Context(),
		&controllerv1.DenyCertificateRequest{Denial: &metadatav1.DeniedCertificate{Name: name}})
	return err
}

func TestOnlyARegisteredBrokerWithItsEpochForwards(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		one, two := q.connect(q.as(pki.Broker(1))), q.connect(q.as(pki.Broker(2)))
		epoch, err := q.register(one, 1)
		q.want(err, "")
		for _, c := range []struct {
			from     *grpc.ClientConn
			by, want string
		}{
			{one, forwardedBy(1, epoch), ""},
			{one, "", ""}, // the tool in a container
			{one, forwardedBy(1, epoch-1), "may be outdated"},
			{one, "forwarded_by {broker_id: 1 metadata_offset: 1000}", "no valid id and epoch"},
			{two, "", "broker 2 is not registered"},
			{two, forwardedBy(2, epoch), "broker 2 is not registered"},
			{two, forwardedBy(1, epoch), "may not act as broker 1"},
			{two, forwardedBy(-1, epoch), "no valid id and epoch"},
		} {
			_, err := q.call(c.from, "ListScramCredentials", "context {"+c.by+"}")
			q.want(err, c.want)
			_, err = q.call(c.from, "ChangeQuorum", "change: QUORUM_CHANGE_REMOVE node_id: 109 "+c.by)
			q.want(err, c.want)
		}
		conn, err := q.dialTLS(q.ca.Issue(pki.Broker(2)))
		q.want(err, "")
		q.want(kafkaClient{t, wire.NewConn(conn, wire.Options{Timeout: time.Minute})}.remove(q.Nodes[0]),
			"CLUSTER_AUTHORIZATION_FAILED")
	})
}

func TestUnregisteringABrokerEndsItsCertificate(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		admin, broker := q.connect(q.as(pki.Client("admin"))), q.connect(q.as(pki.Broker(4)))
		_, err := q.register(broker, 4)
		q.want(err, "")
		_, err = q.call(admin, "UnregisterBroker", "broker_id: 4 keep_certificate: true")
		q.want(err, "")
		_, err = q.register(broker, 4)
		q.want(err, "")
		img := q.Active().Image()
		_, err = quorumv1.NewRecoveryServiceClient(broker).ReportPosition(t.Context(), &quorumv1.ReportPositionRequest{Position: &quorumv1.BrokerPosition{
			BrokerId: 4, ClusterId: img.ClusterID(), Lineage: img.Lineage().ID.Proto(), Applied: &quorumv1.Position{
				NextMetadataOffset: img.NextOffset(), ControllerEpoch: img.ControllerEpoch(),
			},
		}})
		q.want(err, "")
		stream, err := controllerv1.NewMetadataServiceClient(broker).Follow(t.Context(), &controllerv1.FollowRequest{})
		q.want(err, "")
		_, err = stream.Recv()
		q.want(err, "")

		_, err = q.call(admin, "UnregisterBroker", "broker_id: 4")
		q.want(err, "")
		q.Await("the open connection to close", func() bool { return broker.GetState() != connectivity.Ready })
		_, err = q.register(q.connect(q.as(pki.Broker(4))), 4)
		q.want(err, "refused our certificate")
		inspected, err := quorumv1.NewRecoveryServiceClient(admin).Inspect(t.Context(), &quorumv1.InspectRequest{})
		if err != nil || len(inspected.GetBrokers()) > 0 {
			t.Errorf("a recovery would still use the reports %v (%v)", inspected.GetBrokers(), err)
		}
	})
}

// Without a majority, a node that restarts never applies the end of its log.
func TestADenialSurvivesARestartWithoutAMajority(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 3, "required", access.Settings{})
		q.want(q.deny(q.as(pki.Client("admin")), "skiff://test/broker/7"), "")
		time.Sleep(15 * time.Second)
		for _, n := range q.Nodes {
			q.Crash(n)
		}
		q.Start(q.Nodes[0])
		_, err := q.status(q.connect(q.as(pki.Broker(7))))
		q.want(err, "refused our certificate")
		_, err = q.status(q.connect(q.as(pki.Broker(8))))
		q.want(err, "")
	})
}

func TestADenialCannotLockOutTheCallerOrARunningVoter(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 3, "required", access.Settings{})
		admin := q.as(pki.Client("admin"))
		for name, want := range map[string]string{
			"User:CN=admin": "the certificate of this request",
			principal.KeyFingerprint(admin.Certificate()): "the certificate of this request",
			"skiff://test/controller/101":                 "quorum node 101, which is running",
			"User:CN=controller-102":                      "quorum node 102, which is running",
			"skiff://test/controller/103":                 "quorum node 103, which is running",
			"controller-103":                              "is not skiff://CLUSTER/ROLE/ID",
		} {
			q.want(q.deny(admin, name), want)
		}
		q.Crash(q.Nodes[2])
		q.Await("an active controller", func() bool { return q.Active() != nil })
		q.want(q.deny(admin, "skiff://test/controller/103"), "")
		denied := q.Active().Image().NextOffset()
		q.Start(q.Nodes[2])
		time.Sleep(time.Minute)
		if got := q.Nodes[2].Image().NextOffset(); got >= denied {
			t.Errorf("Raft has sent the denied node the metadata up to offset %d", got)
		}
	})
}

// An operator's own CA may issue one certificate for a quorum node and a broker with different ids.
func TestUnregisteringABrokerCannotLockOutARunningVoter(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		q.flaws = append(q.flaws, func(c *x509.Certificate) {
			c.URIs = append(c.URIs, principal.Node{Cluster: "test", Role: principal.Broker, ID: 1}.URI())
		})
		q.Crash(q.Nodes[0])
		q.Start(q.Nodes[0])
		q.Await("an active controller", func() bool { return q.Active() != nil })
		_, err := q.register(q.connect(q.as(pki.Broker(1))), 1)
		q.want(err, "")
		resp, err := controllerv1.NewAdminServiceClient(q.connect(q.as(pki.Client("admin")))).UnregisterBroker(t.Context(),
			&controllerv1.UnregisterBrokerRequest{BrokerId: 1})
		q.want(err, "")
		if img := q.Active().Image(); img.NumDenials() > 0 {
			t.Fatalf("the certificate of the only quorum node is denied: %v", slices.Collect(img.Denials()))
		}
		q.want(fmt.Errorf("%s", resp.GetWarning()), "quorum node 101, which is running")
	})
}

func TestDenyingAPrincipalRemovesItsTokens(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		admin := q.as(pki.Client("admin"))
		for _, owner := range []string{"User:CN=alice", "User:CN=bob", "User:CN=alice"} {
			_, err := q.call(q.connect(admin), "CreateDelegationToken", fmt.Sprintf("owner: %q", owner))
			q.want(err, "")
		}
		q.want(q.deny(admin, "User:CN=alice"), "")
		if left := slices.Collect(q.Active().Image().Tokens()); len(left) != 1 || left[0].Owner != "User:CN=bob" {
			t.Errorf("want only the token of bob, got %v", left)
		}
	})
}

func TestOnlyANodesConnectionOutlivesItsCertificate(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		q.allow("broker-2", authorizer.ClusterAction, authorizer.Cluster())
		soon := pkitest.ExpiresIn(time.Minute)
		admin, named, unnamed := q.connect(q.as(pki.Client("admin"), soon)), q.connect(q.as(pki.Broker(1),
			soon)), q.connect(q.as(pki.Broker(2), soon, pkitest.NoNodeName))
		_, err := q.register(unnamed, 2)
		q.want(err, "")
		_, err = q.register(admin, 3) // without node.identity=certificate, a super user may pose as a broker
		q.want(err, "")
		for _, wantForAdmin := range []string{"", "refused our certificate"} {
			_, err = q.status(admin)
			q.want(err, wantForAdmin)
			for _, node := range []*grpc.ClientConn{named, unnamed} {
				_, err = q.status(node)
				q.want(err, "")
			}
			time.Sleep(2 * time.Minute)
		}
	})
}

func TestTheControllerLogsHowToDenyAVoterThatKafkaHasRemoved(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 3, "required", access.Settings{})
		raw, err := q.Net.Host("caller").Dial(t.Context(), q.Active().Addr)
		q.want(err, "")
		conn, err := q.as(pki.Client("admin")).Connect(t.Context(), raw, q.Active().Addr)
		q.want(err, "")
		defer conn.Close()
		node := q.Others(q.Active())[0]
		q.want(kafkaClient{t, wire.NewConn(conn, wire.Options{Timeout: time.Minute})}.remove(node), "")
		time.Sleep(time.Second)
		q.wantLogged(fmt.Sprintf("`skiff pki deny skiff://test/controller/%d`", node.ID), 1)
	})
}

func TestARecoveryNamesTheNodesThatItDrops(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 3, "required", access.Settings{})
		q.Crash(q.Nodes[1])
		q.Crash(q.Nodes[2])
		options := q.BootstrapOptions()
		options.TLS = q.as(pki.Client("admin"))
		for _, attempt := range []string{"first", "repeated"} {
			done, err := bootstrap.Recover(t.Context(), q.Voters()[:1], bootstrap.Recovery{Lost: []int32{102, 103}}, options)
			q.want(err, "")
			if got := done.Report.FormerNodes; !slices.Equal(got, []int32{102, 103}) {
				t.Errorf("the %s recovery reports the former nodes %v", attempt, got)
			}
		}
	})
}
