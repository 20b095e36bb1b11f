package security

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/freeport"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/test/harness"
)

// listenerTest is two brokers that run with testdata/listeners.properties, and an identity provider. All passwords
// contain "hunter2".
type listenerTest struct {
	*testing.T
	quorum       *harness.Cluster
	own, partner *pkitest.CA
	provider     *pki.KeyPair
	// addresses has the listeners of broker 1, by name.
	addresses map[string]string
	logs      []string
	secrets   []string
	// admins has the admin address of each broker.
	admins []string
}

var (
	plainAdmin = plain.Auth{User: "admin", Pass: "hunter2-admin"}.AsMechanism()
	plainBob   = plain.Auth{User: "bob", Pass: "hunter2-bob"}.AsMechanism()
	scramAnn   = scram.Auth{User: "ann", Pass: "hunter2-ann"}
	// expiries has the end of the brokers' certificates, by CA.
	expiries = map[string]time.Time{"own": time.Now().AddDate(0, 0, 40), "partner": time.Now().AddDate(0, 0, 50)}
)

func TestKafkasSecuredListeners(t *testing.T) {
	t.Parallel()
	l := &listenerTest{
		T: t, own: pkitest.New(t), partner: pkitest.New(t), addresses: map[string]string{},
		secrets: []string{"hunter2", "PRIVATE KEY", "LoginModule"},
	}
	l.quorum = harness.Start(t, harness.Options{
		Controllers: 1, NoBrokers: true, Set: []string{"delegation.token.secret.key=hunter2-key", "log.level=trace"},
	})
	l.startBrokers(l.startProvider())
	l.checkReplication()
	l.checkPrincipals()
	l.checkKcat()
	l.checkTokens()
	l.checkRemovedUser()
	l.checkMonitoring()

	l.quorum.Kill("c1")
	_, err := l.dial(plainBob).Request(t.Context(), &kmsg.MetadataRequest{Version: 1})
	l.check(err) // logins need no quorum
	for _, path := range append(l.logs, l.quorum.Node("c1").Log) {
		log, err := os.ReadFile(path)
		l.check(err)
		if i := slices.IndexFunc(l.secrets, func(s string) bool { return bytes.Contains(log, []byte(s)) }); i >= 0 {
			t.Errorf("%s contains %q", path, l.secrets[i])
		}
	}
}

func (l *listenerTest) check(err error) {
	if l.Helper(); err != nil {
		l.Fatal(err)
	}
}

// startProvider serves the signing key over HTTPS and returns the URL.
func (l *listenerTest) startProvider() string {
	l.provider = l.own.Issue(pki.Broker(99, "127.0.0.1"), pkitest.NoNodeName)
	key := jose.JSONWebKey{Key: l.provider.TLS.PrivateKey}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key.Public()}})
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{l.provider.TLS}}
	server.StartTLS()
	l.Cleanup(server.Close)
	return server.URL
}

func (l *listenerTest) bearer(audience string) sasl.Mechanism {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: l.provider.TLS.PrivateKey}, nil)
	l.check(err)
	token, err := jwt.Signed(signer).Claims(map[string]any{
		"sub": "olga", "aud": audience, "exp": time.Now().Add(time.Hour).Unix(),
	}).Serialize()
	l.check(err)
	l.secrets = append(l.secrets, strings.Split(token, ".")[1:]...)
	return oauth.Auth{Token: token}.AsMechanism()
}

func (l *listenerTest) startBrokers(keysURL string) {
	template, err := os.ReadFile("testdata/listeners.properties")
	l.check(err)
	for id := int32(1); id <= 2; id++ {
		dir := harness.NewDir(l)
		for name, ca := range map[string]*pkitest.CA{"own": l.own, "partner": l.partner} {
			pair := ca.Issue(pki.Broker(id, "127.0.0.1"), func(c *x509.Certificate) { c.NotAfter = expiries[name] })
			l.check(os.WriteFile(filepath.Join(dir, name+".pem"), slices.Concat(pair.KeyPEM, pair.CertPEM), 0o600))
			l.check(os.WriteFile(filepath.Join(dir, name+"-ca.pem"), ca.CertPEM, 0o600))
		}
		file := filepath.Join(dir, "server.properties")
		l.check(os.WriteFile(file,
			[]byte(strings.NewReplacer("${DIR}", dir, "${KEYS}", keysURL).Replace(string(template))), 0o600))
		admin, err := freeport.Address()
		l.check(err)
		l.admins = append(l.admins, admin)
		cmd := exec.Command(harness.Binary(l), "brokerd", "--config", file,
			"--node-id", fmt.Sprint(id), "--data-dir", filepath.Join(dir, "data"),
			"--controllers", l.quorum.Controllers()[0], "--set", "admin.listeners="+admin, "--set", "log.level=trace")
		log := filepath.Join(dir, "broker.log")
		l.logs = append(l.logs, log)
		harness.StartProcess(l, cmd, log).AwaitLine(l, "ready for clients")
	}
	for _, match := range regexp.MustCompile(`(\w+)://([\d.:]+)`).FindAllStringSubmatch(skiff(l.T, l.quorum,
		"broker", "describe", "1", "-o", "json"), -1) {
		l.addresses[match[1]] = match[2]
	}
}

// client returns a franz-go client for a listener. config and mechanism may be nil.
func (l *listenerTest) client(listener string, config *tls.Config, mechanism sasl.Mechanism) *kgo.Client {
	options := []kgo.Opt{
		kgo.SeedBrokers(l.addresses[listener]), kgo.DialTLSConfig(config),
		kgo.RequestTimeoutOverhead(patience), kgo.UnknownTopicRetries(-1),
	}
	if mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	client, err := kgo.NewClient(options...)
	l.check(err)
	l.Cleanup(client.Close)
	return client
}

// dial returns one connection to SASL_SSL of broker 1. That broker has applied a change when it responds, so the next
// request sees it.
func (l *listenerTest) dial(mechanism sasl.Mechanism) *wire.Conn {
	nc, err := tls.Dial("tcp", l.addresses["SASL_SSL"], l.own.ClientConfig(nil))
	l.check(err)
	l.Cleanup(func() { _ = nc.Close() })
	return wire.NewConn(nc, wire.Options{Security: wire.Security{SASL: mechanism}, Timeout: patience})
}

// checkReplication also creates the SCRAM user ann.
func (l *listenerTest) checkReplication() {
	ctx, cancel := context.WithTimeout(l.Context(), patience)
	defer cancel()
	client := l.client("SASL_SSL", l.own.ClientConfig(nil), plainAdmin)
	for _, m := range []kadm.ScramMechanism{kadm.ScramSha256, kadm.ScramSha512} {
		altered, err := kadm.NewClient(client).AlterUserSCRAMs(ctx, nil,
			[]kadm.UpsertSCRAM{{User: "ann", Mechanism: m, Iterations: 4096, Password: scramAnn.Pass}})
		l.check(errors.Join(err, altered.Error()))
	}
	_, err := kadm.NewClient(client).CreateTopic(ctx, 1, 2,
		map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}, "replicated")
	l.check(err)
	// Both brokers have the topic after this, and so they also have the user.
	l.check(client.ProduceSync(ctx, &kgo.Record{Topic: "replicated", Value: []byte("hello")}).FirstErr())
}

// checkPrincipals creates a delegation token in each way to log in, because the response names the client's principal.
func (l *listenerTest) checkPrincipals() {
	own := l.own.ClientConfig(nil)
	for i, c := range []struct {
		listener  string
		config    *tls.Config
		mechanism sasl.Mechanism
		want      string
	}{
		{"SASL_SSL", own, plainBob, "bob"},
		{"SASL_SSL", own, scramAnn.AsSha512Mechanism(), "ann"},
		{"SASL_SSL", own, l.bearer("kafka"), "olga"},
		{"SASL_PLAINTEXT", nil, scramAnn.AsSha256Mechanism(), "ann"},
		{"PARTNER", l.partner.ClientConfig(l.partner.Issue(pki.Client("shop"))), nil, "PARTNER-SHOP"},

		{"SASL_SSL", own, plain.Auth{User: "hunter2", Pass: "bob"}.AsMechanism(), ""},
		{"SASL_SSL", own, l.bearer("other"), ""},
		{"SASL_SSL", own, nil, ""},
		{"SASL_PLAINTEXT", nil, plainBob, ""},
		{"INTERNAL", own, plainBob, ""},
		{"PARTNER", l.partner.ClientConfig(l.partner.Issue(pki.Client("unmapped"))), nil, ""},
		{"PARTNER", l.partner.ClientConfig(l.own.Issue(pki.Client("shop"))), nil, ""},
		{"PARTNER", l.partner.ClientConfig(nil), nil, ""},
	} {
		resp, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(l.Context(),
			l.client(c.listener, c.config, c.mechanism).SeedBrokers()[0])
		if (err != nil) != (c.want == "") || err == nil && (resp.ErrorCode != 0 || resp.PrincipalName != c.want) {
			l.Errorf("login %d on %s: got %+v, %v; want %q", i, c.listener, resp, err, c.want)
		}
	}
	harness.Eventually(l, patience, "the history has the principal", func() error {
		if out := skiff(l.T, l.quorum, "history", "--by", "User:olga"); !strings.Contains(out, "delegation token") {
			return errors.New(out)
		}
		return nil
	})
}

// checkKcat covers the repeated SCRAM nonce of old librdkafka versions.
func (l *listenerTest) checkKcat() {
	l.Run("kcat", func(t *testing.T) {
		runProgram(t.Context(), t, "", "kcat", "-L", "-m", "90",
			"-b", l.addresses["SASL_PLAINTEXT"], "-X", "security.protocol=SASL_PLAINTEXT",
			"-X", "sasl.mechanism=SCRAM-SHA-256", "-X", "sasl.username=ann", "-X", "sasl.password="+scramAnn.Pass)
	})
}

func (l *listenerTest) checkTokens() {
	ctx, admin, ann, bob := l.Context(), l.dial(plainAdmin), l.dial(scramAnn.AsSha256Mechanism()), l.dial(plainBob)
	expect := func(code int16, want error) {
		if l.Helper(); !errors.Is(kerr.ErrorForCode(code), want) {
			l.Fatalf("got %v, want %v", kerr.ErrorForCode(code), want)
		}
	}
	create := &kmsg.CreateDelegationTokenRequest{
		Version: 3, OwnerPrincipalType: kmsg.StringPtr("User"), OwnerPrincipalName: kmsg.StringPtr("ann"),
	}
	token, err := create.RequestWith(ctx, admin)
	l.check(err)
	expect(token.ErrorCode, nil)
	login := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	l.secrets = append(l.secrets, login.Pass)
	holder := l.dial(login.AsSha512Mechanism())
	for c, want := range map[*wire.Conn]error{
		bob: kerr.DelegationTokenAuthorizationFailed, holder: kerr.DelegationTokenRequestNotAllowed,
		l.dial(login.AsSha256Mechanism()): kerr.DelegationTokenRequestNotAllowed,
	} {
		resp, err := create.RequestWith(ctx, c)
		l.check(err)
		expect(resp.ErrorCode, want)
	}
	for c, want := range map[*wire.Conn]error{
		ann: nil, bob: kerr.DelegationTokenOwnerMismatch, holder: kerr.DelegationTokenRequestNotAllowed,
	} {
		resp, err := (&kmsg.RenewDelegationTokenRequest{Version: 2, HMAC: token.HMAC, RenewTimeMillis: -1}).RequestWith(ctx, c)
		l.check(err)
		expect(resp.ErrorCode, want)
	}
	for c, want := range map[*wire.Conn][]byte{ann: token.HMAC, admin: {}, bob: nil} {
		resp, err := (&kmsg.DescribeDelegationTokenRequest{Version: 3}).RequestWith(ctx, c)
		l.check(err)
		i := slices.IndexFunc(resp.TokenDetails, func(d kmsg.DescribeDelegationTokenResponseTokenDetail) bool {
			return d.TokenID == token.TokenID
		})
		if (i < 0) != (want == nil) || i >= 0 && !bytes.Equal(resp.TokenDetails[i].HMAC, want) {
			l.Errorf("got %+v, want the HMAC %#v", resp, want)
		}
	}
	expired, err := (&kmsg.ExpireDelegationTokenRequest{Version: 2, HMAC: token.HMAC, ExpiryPeriodMillis: -1}).RequestWith(ctx, ann)
	l.check(err)
	expect(expired.ErrorCode, nil)
	l.awaitRevoked(holder, login.AsSha256Mechanism())
}

func (l *listenerTest) checkRemovedUser() {
	ann := l.dial(scramAnn.AsSha256Mechanism())
	_, err := ann.Request(l.Context(), &kmsg.MetadataRequest{Version: 1})
	l.check(err)
	skiff(l.T, l.quorum, "user", "delete", "ann", "--mechanism", "SCRAM-SHA-256")
	l.awaitRevoked(ann, scramAnn.AsSha256Mechanism())
}

// awaitRevoked waits until the broker closes a connection, and checks that its credential no longer works.
func (l *listenerTest) awaitRevoked(c *wire.Conn, mechanism sasl.Mechanism) {
	begun := time.Now()
	harness.Eventually(l, patience, "the connection is closed", func() error {
		if _, err := c.Request(l.Context(), &kmsg.MetadataRequest{Version: 1}); err == nil {
			return errors.New("it is open")
		}
		return nil
	})
	l.Logf("closed after %s", time.Since(begun))
	if _, err := l.dial(mechanism).Request(l.Context(),
		&kmsg.MetadataRequest{Version: 1}); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		l.Errorf("a new login got %v", err)
	}
}

// adminPage returns a page from the admin port of broker 1.
func (l *listenerTest) adminPage(path string) []byte {
	response, err := (&http.Client{Timeout: patience}).Get("http://" + l.admins[0] + path)
	l.check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	l.check(err)
	return body
}

// checkMonitoring expects the logins, failures and revocations of the earlier checks.
func (l *listenerTest) checkMonitoring() {
	var status daemon.Status
	l.check(json.Unmarshal(l.adminPage("/status"), &status))
	if len(status.Exposed) != 0 || len(status.TLS) != 3 {
		l.Errorf("/status has the exposed listeners %v and %d certificates, want none and 3", status.Exposed, len(status.TLS))
	}
	const positive = `[1-9]\d*`
	expiry := func(ca string) string { return regexp.QuoteMeta(fmt.Sprintf("%g", float64(expiries[ca].Unix()))) }
	harness.Eventually(l, patience, "the metrics describe each listener", func() (err error) {
		page := l.adminPage("/metrics")
		for series, want := range map[string]string{
			`skiff_tls_certificate_expiry_timestamp_seconds{listener="SASL_SSL"}`: expiry("own"),
			`skiff_tls_certificate_expiry_timestamp_seconds{listener="PARTNER"}`:  expiry("partner"),
			`skiff_tls_trusted_cas{listener="PARTNER"}`:                           "1",
			`skiff_tls_reload_failures_total{listener="PARTNER"}`:                 "0",
			`skiff_listener_unprotected{listener="SASL_PLAINTEXT"}`:               "0",
			`skiff_listener_authentications_total{listener="PARTNER"}`:            positive,
			`skiff_listener_authentication_failures_total{listener="SASL_SSL"}`:   positive,
			`skiff_listener_reauthentications_total{listener="PARTNER"}`:          "0",
			`skiff_listener_sessions_expired_total{listener="SASL_SSL"}`:          "0",
			`skiff_listener_sessions_revoked_total{listener="SASL_SSL"}`:          positive,
			`skiff_listener_sessions_revoked_total{listener="PARTNER"}`:           "0",
		} {
			line := regexp.MustCompile(regexp.QuoteMeta(series) + " .*").Find(page)
			if !regexp.MustCompile(" " + want + "$").Match(line) {
				err = errors.Join(err, fmt.Errorf("got %q, want %s %s", line, series, want))
			}
		}
		return err
	})
}
