package kafka

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/internal/wire"
)

// tlsServer is broker 1 with TLS on the follower listener INSIDE and on OUTSIDE. Client certificates are optional.
type tlsServer struct {
	*testServer
	ca *pkitest.CA
}

func openStore(t *testing.T, ca *pkitest.CA, h pki.Holder, changes ...func(*x509.Certificate)) *tlsfiles.Store {
	t.Helper()
	pair := ca.Issue(h, changes...)
	store, err := tlsfiles.Open(tlsfiles.Config{
		Key: tlsfiles.Source{Text: string(pair.KeyPEM) + string(pair.CertPEM)}, Trust: tlsfiles.Source{Text: string(ca.CertPEM)},
		ClientAuth: tls.VerifyClientCertIfGiven, SuperUsers: []string{"User:CN=admin"},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func newTLSServer(t *testing.T) tlsServer {
	ca := pkitest.New(t)
	security := ListenerSecurity{TLS: openStore(t, ca, pki.Broker(1, "127.0.0.1"))}
	return tlsServer{newTestServer(t, func(c *Config) {
		c.Security, c.Limits.ConnectionsMax = map[string]ListenerSecurity{"INSIDE": security, "OUTSIDE": security}, 200
	}), ca}
}

// client adds TLS to a connection. pair may be nil.
func (ts tlsServer) client(nc net.Conn, pair *pki.KeyPair) *tls.Conn {
	config := ts.ca.ClientConfig(pair)
	config.ServerName = "127.0.0.1"
	return tls.Client(nc, config)
}

// socket returns a TCP connection to a listener.
func (ts tlsServer) socket(t *testing.T, listener string) net.Conn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = ts.Serve(listener, l) }()
	nc, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return nc
}

func fetchAs(broker int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaState.ID, req.ReplicaState.Epoch = wire.ReplicaFetchVersion, broker, 1
	req.Topics = []kmsg.FetchRequestTopic{
		{TopicID: uuid(7), Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}},
	}
	return req
}

func TestOnlyItsCertificateFetchesForABroker(t *testing.T) {
	ts := newTLSServer(t)
	denied := kerr.ClusterAuthorizationFailed
	for name, c := range map[string]struct {
		listener string
		pair     *pki.KeyPair
		want     error
	}{
		"broker 2":        {"INSIDE", ts.ca.Issue(pki.Broker(2)), nil},
		"super user":      {"INSIDE", ts.ca.Issue(pki.Client("admin")), nil},
		"client listener": {"OUTSIDE", ts.ca.Issue(pki.Broker(2)), denied},
		"broker 3":        {"INSIDE", ts.ca.Issue(pki.Broker(3)), denied},
		"controller 2":    {"INSIDE", ts.ca.Issue(pki.Controller(2)), denied},
		"other cluster":   {"INSIDE", ts.ca.Issue(pki.Broker(2), pkitest.OtherCluster), denied},
		"client":          {"INSIDE", ts.ca.Issue(pki.Client("ann")), denied},
		"no certificate":  {"INSIDE", nil, denied},
		"expired":         {"INSIDE", ts.ca.Issue(pki.Broker(2), pkitest.Expired), tlsfiles.ErrCertificateRefused},
		"for servers":     {"INSIDE", ts.ca.Issue(pki.Broker(2), pkitest.ServerOnly), tlsfiles.ErrCertificateRefused},
		"other CA":        {"INSIDE", pkitest.New(t).Issue(pki.Broker(2)), tlsfiles.ErrCertificateRefused},
	} {
		resp, err := wire.NewConn(ts.client(ts.socket(t, c.listener), c.pair), wire.Options{}).Request(t.Context(),
			fetchAs(2))
		if err == nil {
			err = kerr.ErrorForCode(resp.(*kmsg.FetchResponse).ErrorCode)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	if log := strings.Join(ts.logged.all(), ""); strings.Count(log, "wrong_node_identity") != 5 {
		t.Errorf("want one audit line for each denial on INSIDE:\n%s", log)
	}
}

func TestAFollowerChecksWhichBrokerAnswers(t *testing.T) {
	ts := newTLSServer(t)
	own := openStore(t, ts.ca, pki.Broker(2))
	for _, c := range []struct {
		store             *tlsfiles.Store
		listener, address string
		leader            int32
		want              string
	}{
		{own, "INSIDE", "127.0.0.1:1", 3, "may not act as broker 3"},
		{own, "INSIDE", "elsewhere:1", 1, "elsewhere"},
		{own, "PLAINTEXT", "127.0.0.1:1", 1, "may be plaintext"},
		{openStore(t, ts.ca, pki.Broker(2), pkitest.OtherCluster), "INSIDE", "127.0.0.1:1", 1, "of cluster other"},
		{openStore(t, pkitest.New(t), pki.Broker(2)), "INSIDE", "127.0.0.1:1", 1, "unknown authority"},
	} {
		_, err := wire.Dial(t.Context(), c.address, wire.Options{
			Security: wire.Security{TLS: c.store}, BrokerID: c.leader,
			Dial: func(context.Context, string) (net.Conn, error) { return ts.socket(t, c.listener), nil },
		})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

// countedWrites counts the writes to a connection.
type countedWrites struct {
	net.Conn
	n atomic.Int32
}

func (c *countedWrites) Write(p []byte) (int, error) {
	c.n.Add(1)
	return c.Conn.Write(p)
}

// splitWrites sends each write in two halves, with a pause between them.
type splitWrites struct{ net.Conn }

func (c splitWrites) Write(p []byte) (int, error) {
	first, _ := c.Conn.Write(p[:len(p)/2]) // the second write reports the error
	time.Sleep(300 * time.Millisecond)
	second, err := c.Conn.Write(p[len(p)/2:])
	return first + second, err
}

// The watcher of a waiting request interrupts its read with a deadline, which TLS must survive.
func TestWaitingFetchesOverTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, records := newTLSServer(t), make([]byte, 2<<20)
		_, _ = rand.Read(records)
		ts.replicas.fetch = func(context.Context, replica.FetchRequest) []replica.FetchResult {
			time.Sleep(time.Second)
			return []replica.FetchResult{{Records: records}}
		}
		near, far := net.Pipe()
		socket := &countedWrites{Conn: far}
		ts.start(socket, "OUTSIDE")
		// Each frame is cut into two records, and each record into two packets.
		c := wire.NewConn(splitWrites{ts.client(splitWrites{near}, nil)}, wire.Options{})
		for range 3 {
			socket.n.Store(0)
			resp, err := c.Request(t.Context(), fetchAs(-1))
			if err != nil || !bytes.Equal(resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches, records) {
				t.Fatalf("the records differ: %v", err)
			}
			if n := socket.n.Load(); n > 16 {
				t.Errorf("%d writes for 128 TLS records", n)
			}
		}
	})
}

func TestUnfinishedHandshakesDoNotBlockAListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTLSServer(t)
		_ = ts.pipe("OUTSIDE").Close()
		ts.pipe("OUTSIDE")
		time.Sleep(tlsfiles.HandshakeTimeout)
		synctest.Wait()
		if stats := ts.Stats(); stats.Connections+len(ts.logged.all()) > 0 || stats.Authentication["OUTSIDE"].Failed > 0 {
			t.Errorf("a probe was counted or logged: %+v, %q", stats.Authentication, ts.logged.all())
		}
		begun := time.Now()
		for i := range 1000 {
			if nc := ts.pipe("OUTSIDE"); i%2 == 0 {
				_, _ = nc.Write([]byte{22, 3, 1, 2, 0, 1, 0}) // the start of a ClientHello
			}
			synctest.Wait()
		}
		err := tryMetadata(t, wire.NewConn(ts.client(ts.pipe("OUTSIDE"), nil), wire.Options{}))
		if open := ts.Stats().Connections; err != nil || open > 50 || time.Since(begun) > 0 {
			t.Errorf("got %v after %s, with %d connections open", err, time.Since(begun), open)
		}
	})
}

func TestPlaintextOnATLSListenerIsExplained(t *testing.T) {
	ts := newTLSServer(t)
	err := tryMetadata(t, wire.NewConn(ts.pipe("OUTSIDE"), wire.Options{}))
	if log := strings.Join(ts.logged.all(), ""); err == nil || !strings.Contains(log, "the client does not use TLS") {
		t.Errorf("got %v and the log %s", err, log)
	}
}

// The advice for a client without TLS, or for a large request, would be wrong.
func TestAHeaderOfTheProxyProtocolIsExplained(t *testing.T) {
	for _, header := range []string{"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n", "\r\n\r\n\x00\r\nQUIT\n"} {
		for listener, ts := range map[string]*testServer{"OUTSIDE": newTLSServer(t).testServer, "PLAINTEXT": newTestServer(t, nil)} {
			c := ts.pipe(listener)
			go func() { _, _ = c.Write([]byte(header)) }() // the server closes the connection meanwhile
			_, _ = io.Copy(io.Discard, c)
			if got := fmt.Sprint(ts.refusals.Report()); !strings.Contains(got, "load balancer") {
				t.Errorf("%q on %s: the refusals are %s", header, listener, got)
			}
		}
	}
}

func TestShutdownResetsANewTLSConnection(t *testing.T) {
	ts := newTLSServer(t)
	c := ts.client(ts.socket(t, "OUTSIDE"), nil)
	if _, err := wire.NewConn(c, wire.Options{}).Request(t.Context(), &kmsg.ApiVersionsRequest{}); err != nil {
		t.Fatal(err)
	}
	ts.interruptReads()
	if _, err := io.ReadAll(c); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %v, want a reset", err)
	}
}

// The closing alert of TLS must not hide the end of the stream.
func TestAbandonedOverTLS(t *testing.T) {
	ts := newTLSServer(t)
	l := listenUnix(t)
	defer l.Close()
	near, dialErr := net.Dial("unix", l.Addr().String())
	far, acceptErr := l.Accept()
	if err := errors.Join(dialErr, acceptErr); err != nil {
		t.Fatal(err)
	}
	client, server, sent := ts.client(near, nil), newConn(ts.Server, far, "OUTSIDE"), make(chan error)
	defer server.close()
	go func() { sent <- client.Handshake() }()
	if err := errors.Join(server.handshake(t.Context()), <-sent); err != nil || server.abandoned() {
		t.Fatalf("the connection is not open: %v", err)
	}
	_, err := client.Write(wire.FormatRequest(&kmsg.DeleteTopicsRequest{TopicNames: []string{"foo"}}, "c", 1))
	if err := errors.Join(err, client.CloseWrite(), near.(*net.UnixConn).CloseWrite(), near.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := server.read(t.Context()); err != nil || !server.abandoned() {
		t.Errorf("the request would be handled: %v", err)
	}
}
