package console

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/console/login"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const consolePassword = "a long enough password"

// allow adds ACLs to read and write a topic, in the name of an operator.
func (s *site) allow(operator, principal, topic string) {
	s.t.Helper()
	entry := func(op kmsg.ACLOperation) *metadatav1.AccessControlEntry {
		return &metadatav1.AccessControlEntry{
			ResourceType: 2, ResourceName: topic, PatternType: 3,
			Principal: principal, Host: "*", Operation: int32(op), Permission: 3,
		}
	}
	_, err := s.cluster.Controller().CreateAcls(s.t.Context(), &controllerv1.CreateAclsRequest{
		Context: &controllerv1.RequestContext{Cause: &metadatav1.Cause{Principal: operator}},
		Entries: []*metadatav1.AccessControlEntry{entry(kmsg.ACLOperationRead), entry(kmsg.ACLOperationWrite)},
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestAccessPageShowsGrantsWithTheirOrigin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.await("/access", "Security is off.", "No ACLs.", "No user has",
			"No tokens.", "No client has a quota.", "No node uses TLS.")
		s.allow("Operator:ann", "User:<script>", "orders")
		first := s.offset()
		s.await("/access", "User:<script> read, write topic orders", "by Operator:ann", "ignored by 3 brokers")

		// The page continues in the history where it has stopped.
		s.allow("Operator:bob", "User:carol", "payments")
		admin := kadm.NewClient(s.kafka)
		_, err := admin.AlterUserSCRAMs(t.Context(), nil,
			[]kadm.UpsertSCRAM{{User: "carol", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "hunter2"}})
		if err == nil {
			_, err = admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
				Entity: kadm.ClientQuotaEntity{{Type: "user"}},
				Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 2048}},
			}})
		}
		if err != nil {
			t.Fatal(err)
		}
		now := s.await("/access", "by Operator:ann", "by Operator:bob", "carol SCRAM-SHA-256",
			"by User:ANONYMOUS", "default user producer_byte_rate 2.0 KiB/s")
		filtered := s.await("/access?q=CAROL+read", "read topic payments")
		past := s.await(fmt.Sprint("/access?at=", first), "by Operator:ann", "keeps no history")
		if strings.Contains(now.Text, "unknown") || strings.Contains(filtered.Text, "orders") ||
			strings.Contains(past.Text, "carol") || strings.Contains(past.Text, "Security is") {
			t.Errorf("now: %s\nfiltered: %s\npast: %s", now.Text, filtered.Text, past.Text)
		}
		var twin struct{ Grants []inspect.Grant }
		if s.json("/access", &twin); len(twin.Grants) != 5 || twin.Grants[0].Item != "SCRAM-SHA-256 of user carol" {
			t.Errorf("the twin has %v", twin.Grants)
		}
	})
}

func TestAccessPagePutsABadCertificateFirst(t *testing.T) {
	t.Parallel()
	valid := doctor.Certificate{State: doctor.CertificateValid}
	for state, want := range map[string]string{
		doctor.CertificateValid:       "warn The cluster is only partly protected.",
		doctor.CertificateExpired:     "bad The certificate of broker 2 on listener SSL expired at 1970",
		doctor.CertificateExpiresSoon: "warn The certificate of broker 2 is valid only until 1970-01-01",
		doctor.CertificateNotReloaded: "warn Broker 2 cannot load its new certificate",
	} {
		v := accessVerdict(doctor.Protection{Weaknesses: []string{"a port is open"}, Certificates: []doctor.Certificate{
			valid, {Role: "broker", ID: 2, Listener: "SSL", State: state, Expires: time.Unix(0, 0).UTC()},
		}})
		got := fmt.Sprint(v.Tone, " ", v.Headline)
		if !strings.HasPrefix(got, want) || !strings.HasSuffix(v.Detail, "A port is open.") {
			t.Errorf("%s: got %+v", state, v)
		}
	}
}

func TestConsoleWithoutALoginStaysOnLoopback(t *testing.T) {
	t.Parallel()
	for _, ip := range []net.IP{nil, net.IPv4zero, net.IPv6unspecified, net.IPv4(10, 0, 0, 1)} {
		address := &net.TCPAddr{IP: ip, Port: 9600}
		if _, err := (Access{}).Check(address); err == nil || !strings.Contains(err.Error(), "has no login") {
			t.Errorf("%s without a login: %v", address, err)
		}
		warnings, err := (Access{Users: login.Users{Password: consolePassword}}).Check(address)
		if err != nil || len(warnings) != 1 {
			t.Errorf("%s without TLS: %q, %v", address, warnings, err)
		}
	}
}

func TestNothingBeforeTheLoginNamesTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.createTopic("payroll", 1, 1)
		gate, err := s.console.gate(Access{Users: login.Users{Password: consolePassword}}, func(*http.Request) {})
		if err != nil {
			t.Fatal(err)
		}
		defer gate.Close()
		reveals := func(path string, user *url.Userinfo) bool {
			r, w := httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil), httptest.NewRecorder()
			if password, ok := user.Password(); ok {
				r.SetBasicAuth(user.Username(), password)
			}
			gate.ServeHTTP(w, r)
			return w.Code == http.StatusInternalServerError ||
				slices.ContainsFunc([]string{"payroll", s.console.cluster.ClusterID(), "?at="}, func(text string) bool {
					return text != "" && bytes.Contains(w.Body.Bytes(), []byte(text))
				})
		}
		if !reveals("/", url.UserPassword(login.Admin, consolePassword)) {
			t.Fatal("the check does not find the cluster on the overview")
		}
		for _, path := range []string{
			"/", "/none", "/login", "/login?format=json&at=1", "/healthz", "/favicon.ico",
			"/assets/", "/assets/none", "/assets/%2e%2e/changes", "/assets%2f", "/events",
		} {
			if reveals(path, nil) {
				t.Errorf("%s shows the cluster without a login", path)
			}
		}
	})
}

func TestStrangersCannotHoldAllConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		network := s.cluster.Quorum.Net
		listener, err := network.Host("console").Listen(9600)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan error)
		go func() {
			served <- New(s.console.cfg).Serve(ctx, listener, Access{Users: login.Users{Password: consolePassword}})
		}()
		send := func(host, request string) net.Conn {
			conn, err := network.Host(host).Dial(ctx, "console:9600")
			if err == nil {
				t.Cleanup(func() { _ = conn.Close() })
				_, err = io.WriteString(conn, request)
			}
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return conn
		}
		began := time.Now()
		for range connectionsMax + 1 {
			send("mallory", "POST /login HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 9\r\n\r\n")
		}
		answer, err := io.ReadAll(send("ann", "GET /healthz HTTP/1.0\r\n\r\n"))
		if !bytes.HasSuffix(answer, []byte("ok\n")) || time.Since(began) >= readTimeout {
			t.Errorf("after %v: %q, %v", time.Since(began), answer, err)
		}
		flood := send("mallory", "GET /healthz HTTP/1.0\r\n")
		go func() { _, _ = io.WriteString(flood, strings.Repeat("a:\n", 16<<10)+"\n") }() // the console stops reading
		if answer, _ := io.ReadAll(flood); !bytes.Contains(answer, []byte(" 431 ")) {
			t.Errorf("48 KiB of headers got %q", answer)
		}
		if cancel(); <-served != nil {
			t.Error("Serve has failed")
		}
	})
}
