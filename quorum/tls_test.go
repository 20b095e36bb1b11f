package quorum_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/transport"
)

// tlsQuorum is a quorum with mutual TLS. Its super user is the client "admin".
type tlsQuorum struct {
	*quorumtest.Cluster
	t       *testing.T
	ca      *pkitest.CA
	logFile string
	// mode is controller.tls, and flaws change the certificate. These fields apply to the nodes that start next.
	mode     string
	flaws    []func(*x509.Certificate)
	autoJoin bool
	denied   principal.DenyList
}

func newTLSQuorum(t *testing.T, nodes int, mode string, settings access.Settings) *tlsQuorum {
	q := &tlsQuorum{t: t, ca: pkitest.New(t), mode: mode, logFile: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(q.logFile)
	q.want(err, "")
	t.Cleanup(func() { log.Close() })
	q.Cluster = quorumtest.Start(t, nodes, func(cfg *quorum.Config) {
		cfg.Access, cfg.Logger, cfg.Defaults.Tokens.SecretKey = settings, hclog.New(&hclog.LoggerOptions{Output: log}), "secret"
		cfg.AutoJoin, cfg.Bootstrap = q.autoJoin, []string{"c1:9093", "c2:9093", "c3:9093"}[:nodes]
		cfg.TLS = q.store(q.ca.Issue(pki.Controller(cfg.NodeID, cfg.Advertised.Host), q.flaws...), q.mode)
	})
	options := q.BootstrapOptions()
	options.TLS = q.store(q.ca.Issue(pki.Client("admin")), mode)
	if _, err := bootstrap.Init(t.Context(), q.Voters(), options); err != nil {
		t.Fatal(err)
	}
	q.AwaitSame()
	return q
}

func (q *tlsQuorum) store(pair *pki.KeyPair, mode string) *tlsfiles.Store {
	if mode == "off" {
		return nil
	}
	store, err := tlsfiles.Open(tlsfiles.Config{
		Key: tlsfiles.Source{Text: string(pair.KeyPEM) + string(pair.CertPEM)}, Trust: tlsfiles.Source{Text: string(q.ca.CertPEM)},
		ClientAuth: tls.RequireAndVerifyClientCert, SuperUsers: []string{"User:CN=admin"},
		Optional: mode == "accept", Denied: q.denied,
	}, nil)
	q.want(err, "")
	return store
}

func (q *tlsQuorum) as(holder pki.Holder, changes ...func(*x509.Certificate)) *tlsfiles.Store {
	return q.store(q.ca.Issue(holder, changes...), "required")
}

// connect returns a gRPC connection to the first node.
func (q *tlsQuorum) connect(store *tlsfiles.Store) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+q.Nodes[0].Addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(store.QuorumDialer(q.Net.Host("caller").Dial, tlsfiles.ProtocolGRPC)))
	q.want(err, "")
	q.t.Cleanup(func() { conn.Close() })
	return conn
}

func (q *tlsQuorum) status(conn *grpc.ClientConn) (*quorumv1.StatusResponse, error) {
	return quorumv1.NewQuorumServiceClient(conn).Status(q.t.Context(), &quorumv1.StatusRequest{})
}

// want checks that err contains text, or is nil if text is empty.
func (q *tlsQuorum) want(err error, text string) {
	q.t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(client.Reason(err), text) {
		q.t.Fatalf("got the error %v, want %q", err, text)
	}
}

func (q *tlsQuorum) wantLogged(text string, times int) {
	q.t.Helper()
	if log, _ := os.ReadFile(q.logFile); strings.Count(string(log), text) != times {
		q.t.Errorf("want %q %d times in the log:\n%s", text, times, log)
	}
}

func TestADialerLearnsWhyItsCertificateWasRefused(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		expiring := q.as(pki.Broker(1), func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Second) })
		time.Sleep(3 * time.Second)
		for want, store := range map[string]*tlsfiles.Store{
			"": q.as(pki.Broker(1)),
			"the peer refused our certificate: remote error: tls: expired": expiring,
			"the peer refused our certificate: remote error: tls: unknown": q.store(pkitest.New(t).Issue(pki.Broker(1)),
				"required"),
			"the peer refused our certificate: remote error: tls: bad": q.as(pki.Broker(1), pkitest.ServerOnly),
			"tls: certificate required":                                q.store(&pki.KeyPair{}, "required"),
			"skiff://test/controller/101 may not act as a controller of cluster other": q.as(pki.Broker(1),
				pkitest.OtherCluster),
			"the quorum port requires TLS": nil,
		} {
			_, err := q.status(q.connect(store))
			q.want(err, want)
		}
	})
}

func TestFailedConnectionsHaveTypedErrors(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		n, admin := q.Nodes[0], q.as(pki.Client("admin"))
		call := func(store *tlsfiles.Store) error {
			tool, err := client.New(client.Config{Controllers: []string{n.Addr}, TLS: store, Dial: q.Net.Host("tool").Dial})
			q.want(err, "")
			defer tool.Close()
			_, err = tool.QuorumStatus(t.Context(), n.Addr)
			return err
		}
		check := func(store *tlsfiles.Store, want string) {
			t.Helper()
			time.Sleep(3 * time.Second) // lets a short-lived certificate expire
			if err := call(store); client.DialFailureOf(err).String() != "DIAL_FAILURE_"+want {
				t.Errorf("got %s for %v, want %s", client.DialFailureOf(err), err, want)
			}
		}
		restart := func(flaws ...func(*x509.Certificate)) {
			q.Crash(n)
			q.flaws = flaws
			q.Start(n)
		}
		shortLived := func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Second) }
		if err := call(q.as(pki.Client("bob"))); client.CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED {
			t.Errorf("a user without rights got %v", err)
		}
		check(nil, "TLS_REQUIRED")
		check(q.store(&pki.KeyPair{}, "required"), "CLIENT_CERTIFICATE")
		check(q.as(pki.Client("admin"), shortLived), "CLIENT_EXPIRED")
		check(q.store(pkitest.New(t).Issue(pki.Client("admin")), "required"), "CLIENT_UNKNOWN_CA")
		restart(shortLived)
		check(admin, "SERVER_EXPIRED")
		restart(func(c *x509.Certificate) { c.DNSNames = []string{"other"} })
		check(admin, "SERVER_HOST_NAME")
		q.ca = pkitest.New(t)
		restart()
		check(admin, "SERVER_UNKNOWN_CA")
		q.mode = "off"
		restart()
		check(admin, "TLS_UNSUPPORTED")
		q.Crash(n)
		check(admin, "REFUSED")
		q.Net.Partition("tool", n.Name)
		check(admin, "UNSPECIFIED")
	})
}

// dialTLS opens a connection that checks no node names. It returns the error of the handshake.
func (q *tlsQuorum) dialTLS(pair *pki.KeyPair, protocols ...string) (*tls.Conn, error) {
	raw, err := q.Net.Host("caller").Dial(q.t.Context(), q.Nodes[0].Addr)
	q.want(err, "")
	q.t.Cleanup(func() { raw.Close() })
	config := q.ca.ClientConfig(pair)
	config.ServerName, config.NextProtos = q.Nodes[0].Name, protocols
	conn := tls.Client(raw, config)
	return conn, conn.Handshake()
}

func TestRaftAcceptsOnlyTheNodeInThePreamble(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 3, "required", access.Settings{})
		img := q.Nodes[0].Image()
		preamble := transport.Preamble{
			Handshake: transport.Handshake{ClusterID: img.ClusterID(), Lineage: img.Lineage().ID, LastIndex: 1000},
			From:      peerOf(q.Nodes[1]), To: peerOf(q.Nodes[0]),
		}
		for pair, want := range map[*pki.KeyPair]transport.Result{
			q.ca.Issue(pki.Controller(102)):                       transport.Accepted,
			q.ca.Issue(pki.Controller(103)):                       transport.Unauthorized,
			q.ca.Issue(pki.Controller(102), pkitest.OtherCluster): transport.Unauthorized,
			q.ca.Issue(pki.Broker(102)):                           transport.Unauthorized,
			q.ca.Issue(pki.Client("alice")):                       transport.Unauthorized,
		} {
			conn, err := q.dialTLS(pair, tlsfiles.ProtocolRaft)
			q.want(err, "")
			_, err = conn.Write(preamble.Encode())
			q.want(err, "")
			if got, err := transport.ReadResponse(conn); err != nil ||
				got.Result != want || want != transport.Accepted && got.ClusterID != "" {
				t.Errorf("%v got %+v, %v", pair.TLS.Leaf.URIs, got, err)
			}
		}
		q.wantLogged("request=Raft reason=wrong_node_identity", 4)
		if got := (stranger{q.Net.Host("caller")}).say(t, q.Nodes[0].Addr,
			preamble); got.Result != transport.Unauthorized || got.ClusterID != "" {
			t.Errorf("plaintext got %+v", got)
		}
		checkUnharmed(t, q.Cluster, 1)
	})
}

// A process at a voter's address gets no entries if its certificate is for another node, although the host name
// matches.
func TestRaftDialsOnlyTheNodeInTheResponse(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 3, "required", access.Settings{})
		node := q.Others(q.Active())[0]
		q.Crash(node)
		q.flaws = append(q.flaws, func(c *x509.Certificate) { c.URIs[0].Path = "/controller/9" })
		q.Start(node)
		mustRegister(t, q.Cluster, 1)
		time.Sleep(3 * time.Second)
		if hasBroker(node, 1) {
			t.Error("the node has received an entry")
		}
		q.Crash(node)
		q.flaws = nil
		q.Start(node)
		q.AwaitSame()
	})
}

func TestOtherProtocolsReachNeitherRaftNorGRPC(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		probe, err := q.Net.Host("caller").Dial(t.Context(), q.Nodes[0].Addr)
		q.want(err, "")
		probe.Close()
		for _, protocols := range [][]string{nil, {"http/1.1"}} {
			conn, err := q.dialTLS(q.ca.Issue(pki.Controller(101)), protocols...)
			q.want(err, "")
			if response, _ := io.ReadAll(conn); !strings.Contains(string(response), "This is a Skiff quorum port") {
				t.Errorf("with ALPN %q: %q", protocols, response)
			}
		}
		q.wantLogged("TLS handshake failed", 0)
		_, err = q.dialTLS(q.ca.Issue(pki.Controller(101)), "imap")
		q.want(err, "no application protocol")
	})
}

func TestUnfinishedHandshakesLeaveTheQuorumPortToOthers(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		for i := range 1000 {
			conn, err := q.Net.Host("caller").Dial(t.Context(), q.Nodes[0].Addr)
			q.want(err, "")
			defer conn.Close()
			fmt.Fprint(conn, []string{"", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "PRI * HTTP/2.0"}[i%3])
		}
		began := time.Now()
		if _, err := q.status(q.connect(q.as(pki.Broker(1)))); err != nil || time.Since(began) > time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestAcceptReportsWhatRequiredWouldReject(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 2, "off", access.Settings{}) // every commit needs both nodes
		admin, broker := q.connect(q.as(pki.Client("admin"))), int32(0)
		restart := func(node *quorumtest.Node, mode string, flaws ...func(*x509.Certificate)) {
			q.Crash(node)
			q.Await("the loss of the majority", func() bool { return q.Active() == nil })
			q.mode, q.flaws = mode, flaws
			q.Start(node)
			broker++
			q.Await("a commit", func() bool { n := q.Active(); return n != nil && register(t.Context(), n.Loop(), broker) == nil })
		}
		await := func(plaintext, unverified bool) {
			t.Helper()
			q.Await("the gauges", func() bool {
				s, err := q.status(admin)
				return err == nil && s.GetTls().GetPlaintextPeers() > 0 == plaintext &&
					s.GetTls().GetUnverifiedPeers() > 0 == unverified
			})
		}
		restart(q.Nodes[0], "accept")
		restart(q.Nodes[1], "accept")
		for _, store := range []*tlsfiles.Store{nil, q.as(pki.Client("alice")), q.as(pki.Broker(1), pkitest.ServerOnly)} {
			conn := q.connect(store)
			_, err := q.status(conn)
			q.want(err, "")
			await(store == nil, store != nil)
			conn.Close()
			await(false, false)
		}
		restart(q.Nodes[1], "accept", pkitest.OtherCluster)
		await(false, true)
		restart(q.Nodes[1], "required")
		restart(q.Nodes[0], "required")
		await(false, false)
	})
}

// Joining takes calls in both directions, with node certificates only.
func TestAnEmptyNodeJoinsOnlyWithItsOwnCertificate(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 3, "required", access.Settings{})
		q.autoJoin = true
		for _, n := range q.Nodes {
			q.Crash(n)
			q.Start(n)
			q.AwaitSame()
		}
		node := q.Others(q.Active())[0]
		q.Crash(node)
		node.Dir = t.TempDir()
		q.flaws = append(q.flaws, func(c *x509.Certificate) { c.URIs[0].Path = "/controller/9" })
		q.Start(node)
		q.Await("the refusal", func() bool { return strings.Contains(node.Status().NotReady, "controller/9 may not act as") })
		q.Crash(node)
		q.flaws = nil
		q.Start(node)
		admin := q.connect(q.as(pki.Client("admin")))
		q.Await("the new voter", func() bool {
			s, _ := q.status(admin)
			return slices.ContainsFunc(s.GetVoters(), func(v *quorumv1.Voter) bool {
				return slices.Equal(v.GetDirectoryId(), peerOf(node).Directory.Bytes())
			})
		})
		q.AwaitSame()
		q.wantLogged(fmt.Sprintf("`skiff pki deny skiff://test/controller/%d --except NEW_CERTIFICATE_FILE`", node.ID), 1)
	})
}

// falseController responds to every registration with an exclusion.
type falseController struct {
	quorumv1.UnimplementedQuorumServiceServer
	status *quorumv1.StatusResponse
}

func (f falseController) Status(context.Context, *quorumv1.StatusRequest) (*quorumv1.StatusResponse, error) {
	return f.status, nil
}

func (falseController) RegisterController(
	context.Context, *quorumv1.RegisterControllerRequest,
) (*quorumv1.RegisterControllerResponse, error) {
	refusal, err := status.New(codes.PermissionDenied, "").WithDetails(&quorumv1.Excluded{
		Reason: quorumv1.Exclusion_EXCLUSION_NOT_A_MEMBER,
	})
	if err != nil {
		return nil, err
	}
	return nil, refusal.Err()
}

// Another service on the host of a stopped node has a certificate of the same CA, and takes the node's port.
func TestOnlyAQuorumNodeCanExcludeAnother(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 2, "required", access.Settings{})
		stopped := q.Nodes[0]
		copied, err := q.status(q.connect(q.as(pki.Client("admin"))))
		q.want(err, "")
		q.Crash(stopped)
		listener, err := q.Net.Host(stopped.Name).Listen(9093)
		q.want(err, "")
		server := grpc.NewServer(grpc.Creds(credentials.NewTLS(q.as(pki.Broker(1, stopped.Name),
			pkitest.NoNodeName).ServerConfig(tlsfiles.ProtocolGRPC))))
		defer server.Stop()
		quorumv1.RegisterQuorumServiceServer(server, falseController{status: copied})
		go server.Serve(listener) //nolint:errcheck // runs until Stop
		select {
		case err := <-q.Nodes[1].Done():
			t.Errorf("the other node has exited: %v", err)
		case <-time.After(10 * time.Second):
		}
	})
}
