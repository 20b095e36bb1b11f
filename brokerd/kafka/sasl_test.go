package kafka

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"io"
	"net"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	kgosasl "github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

var (
	plainAnn = plain.Auth{User: "ann", Pass: "pencil"}.AsMechanism()
	scramAnn = scram.Auth{User: "ann", Pass: "pencil"}.AsSha256Mechanism()
	tokenAnn = scram.Auth{User: "token", Pass: "pencil", IsToken: true}.AsSha256Mechanism()

	saltedPencil = sync.OnceValue(func() []byte {
		key, _ := pbkdf2.Key(sha256.New, "pencil", []byte("salt"), 4096, sha256.Size)
		return key
	})
)

func pencilCredential(name string) *metadatav1.UserScramCredential {
	key := func(text string) []byte {
		mac := hmac.New(sha256.New, saltedPencil())
		mac.Write([]byte(text))
		return mac.Sum(nil)
	}
	stored := sha256.Sum256(key("Client Key"))
	return &metadatav1.UserScramCredential{
		Name: name, Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), StoredKey: stored[:], ServerKey: key("Server Key"),
	}
}

// saslTest runs f in a bubble, with a server that is not open yet. Its listener INSIDE has all mechanisms, but no keys
// for OAUTHBEARER. The user ann owns a delegation token that expires in five minutes.
func saslTest(t *testing.T, sessionMax time.Duration, f func(*testing.T, *testServer)) {
	synctest.Test(t, func(t *testing.T) {
		server := sasl.NewServer(sasl.Config{
			Mechanisms: []string{
				sasl.Plain, sasl.ScramSHA256, sasl.OAuthBearer,
			}, Passwords: map[string]fsm.Secret{"ann": "pencil", "bob": "pen"},
			OAuth: sasl.OAuthConfig{KeysURL: &url.URL{Scheme: "file"}, RetryMin: time.Hour, RetryMax: time.Hour},
		}, hclog.NewNullLogger())
		go server.Run(t.Context())
		ts := newUnopenedServer(t, func(c *Config) {
			c.Security = map[string]ListenerSecurity{"INSIDE": {
				SASL: server, FailureDelay: 100 * time.Millisecond, SessionMax: map[string]time.Duration{
					sasl.Plain: sessionMax, sasl.ScramSHA256: sessionMax,
				},
			}}
		})
		end := time.Now().Add(5 * time.Minute).UnixMilli()
		ts.setImage(fold(t, ts.image(), []*metadatav1.Record{
			{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: pencilCredential("ann")}},
			{Kind: &metadatav1.Record_DelegationToken{DelegationToken: &metadatav1.DelegationToken{
				TokenId: "token", Owner: "User:ann", Requester: "User:ann", ExpiryTimeMs: end, MaxTimeMs: end,
				Credentials: []*metadatav1.UserScramCredential{pencilCredential("token")},
			}}},
		}))
		f(t, ts)
	})
}

// saslConn connects to INSIDE. With a mechanism, the connection logs in by itself.
func (ts *testServer) saslConn(mechanism kgosasl.Mechanism) *wire.Conn {
	return wire.NewConn(ts.pipe("INSIDE"), wire.Options{Security: wire.Security{SASL: mechanism}, Timeout: time.Hour})
}

// logIn runs an exchange and returns the last response.
func logIn(t *testing.T, c *wire.Conn, mechanism kgosasl.Mechanism) (last *kmsg.SASLAuthenticateResponse, err error) {
	resp, err := c.Request(t.Context(), &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()})
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode); err != nil {
		return nil, err
	}
	session, message, err := mechanism.Authenticate(t.Context(), "")
	for done := false; !done && err == nil; {
		if resp, err = c.Request(t.Context(), &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message}); err != nil {
			return nil, err
		}
		if last = resp.(*kmsg.SASLAuthenticateResponse); last.ErrorCode != 0 {
			return last, kerr.ErrorForCode(last.ErrorCode)
		}
		done, message, err = session.Challenge(last.SASLAuthBytes)
	}
	return last, err
}

func tryMetadata(t *testing.T, c *wire.Conn) error {
	_, err := c.Request(t.Context(), &kmsg.MetadataRequest{Version: 1})
	return err
}

func TestRequestsBeforeTheLoginCloseTheConnection(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		handshake := &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: sasl.Plain}
		cases := [][]kmsg.Request{
			{handshake, &kmsg.MetadataRequest{}},
			{&kmsg.ApiVersionsRequest{}, &kmsg.ApiVersionsRequest{}},
			{handshake, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, 64<<10)}},
		}
		for _, a := range allAPIs() {
			if req := kmsg.RequestForKey(a.key); a.key != saslHandshakeAPI.key && a.key != apiVersionsAPI.key {
				req.SetVersion(a.served.Max)
				cases = append(cases, []kmsg.Request{req})
			}
		}
		for _, requests := range cases {
			nc, last, begun := ts.pipe("INSIDE"), requests[len(requests)-1], time.Now()
			if len(requests) > 1 {
				if _, err := wire.NewConn(nc, wire.Options{}).Request(t.Context(), requests[0]); err != nil {
					t.Fatal(err)
				}
			}
			// The body is never sent, so it cannot have been decoded.
			_, _ = nc.Write(wire.FormatRequest(last, "", 7)[:4+wire.RequestPrefixBytes])
			if response, _ := io.ReadAll(nc); len(response) > 0 || time.Since(begun) > 0 {
				t.Errorf("%T: got %d bytes, closed after %s", last, len(response), time.Since(begun))
			}
		}
		if failed := ts.Stats().Authentication["INSIDE"].Failed; failed != int64(len(cases)) {
			t.Errorf("%d failures counted, want %d", failed, len(cases))
		}
	})
}

func TestFailedLoginsLookAlike(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		time.Sleep(5 * time.Minute)
		for name, mechanism := range map[string]kgosasl.Mechanism{
			"PLAIN password": plain.Auth{User: "ann", Pass: "pencils"}.AsMechanism(),
			"PLAIN user":     plain.Auth{User: "pencil", Pass: "ann"}.AsMechanism(),
			"SCRAM password": scram.Auth{User: "ann", Pass: "pencils"}.AsSha256Mechanism(),
			"SCRAM user":     scram.Auth{User: "pencil", Pass: "ann"}.AsSha256Mechanism(),
			"SCRAM as bob":   scram.Auth{Zid: "bob", User: "ann", Pass: "pencil"}.AsSha256Mechanism(),
			"expired token":  tokenAnn,
		} {
			c, begun := ts.saslConn(nil), time.Now()
			last, err := logIn(t, c, mechanism)
			if !errors.Is(err, kerr.SaslAuthenticationFailed) || *last.ErrorMessage != authenticationFailed ||
				len(last.SASLAuthBytes) > 0 || time.Since(begun) != 100*time.Millisecond {
				t.Errorf("%s: got %+v, %v after %s", name, last, err, time.Since(begun))
			}
			if _, err := c.Request(t.Context(),
				&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00ann\x00pencil")}); err == nil {
				t.Errorf("%s: the connection allowed a second attempt", name)
			}
			time.Sleep(time.Second)
		}
		log := strings.Join(ts.logged.all(), "")
		if strings.Contains(log, "pencil") || strings.Count(log, "authentication failed") != 6 {
			t.Errorf("want six failures and no password in the log:\n%s", log)
		}
	})
}

func TestOtherRequestsOfTheLoginEndAnExchange(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		handshake := &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: sasl.Plain}
		for _, req := range []kmsg.Request{handshake, &kmsg.ApiVersionsRequest{}} {
			c := ts.saslConn(nil)
			if _, err := c.Request(t.Context(), handshake); err != nil {
				t.Fatal(err)
			}
			resp, err := c.Request(t.Context(), req)
			if err != nil || reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").Int() != int64(kerr.IllegalSaslState.Code) {
				t.Errorf("%T: got %+v, %v", req, resp, err)
			}
			if _, err := c.Request(t.Context(), &kmsg.SASLAuthenticateRequest{}); err == nil {
				t.Errorf("%T: the connection stayed open", req)
			}
		}
	})
}

func TestSASLRequestsInTheWrongPlace(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		for _, c := range []*wire.Conn{ts.conn(t), ts.saslConn(plainAnn)} {
			_, handshakeErr := logIn(t, c, plainAnn)
			resp, err := c.Request(t.Context(), &kmsg.SASLAuthenticateRequest{})
			if !errors.Is(handshakeErr, kerr.IllegalSaslState) || err != nil ||
				resp.(*kmsg.SASLAuthenticateResponse).ErrorCode != kerr.IllegalSaslState.Code {
				t.Errorf("got %v, then %+v, %v", handshakeErr, resp, err)
			}
		}
		c := ts.saslConn(nil)
		resp, err := c.Request(t.Context(), &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "GSSAPI"})
		r, _ := resp.(*kmsg.SASLHandshakeResponse)
		if err != nil || r.ErrorCode != kerr.UnsupportedSaslMechanism.Code || len(r.SupportedMechanisms) != 3 {
			t.Errorf("got %+v, %v", resp, err)
		}
		if _, err := logIn(t, c, plainAnn); err == nil {
			t.Error("the connection stayed open")
		}
	})
}

func TestHandshakeVersion0(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		for password, want := range map[string]bool{"pencil": true, "pen": false} {
			nc := ts.pipe("INSIDE")
			c := wire.NewConn(nc, wire.Options{})
			if _, err := c.Request(t.Context(), &kmsg.SASLHandshakeRequest{Mechanism: sasl.Plain}); err != nil {
				t.Fatal(err)
			}
			_, _ = nc.Write(kbin.AppendBytes(nil, []byte("\x00ann\x00"+password)))
			if _, err := wire.ReadFrame(nc, 0); (err == nil) != want || (tryMetadata(t, c) == nil) != want {
				t.Errorf("password %s: %v", password, err)
			}
		}
	})
}

// Clients do not retry SASL_AUTHENTICATION_FAILED.
func TestTheBrokersOwnProblemsDoNotFailALogin(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		begun := time.Now()
		if err := tryMetadata(t, ts.saslConn(scramAnn)); !errors.Is(err, io.ErrUnexpectedEOF) ||
			time.Since(begun) != 30*time.Second {
			t.Errorf("without metadata: %v after %s", err, time.Since(begun))
		}
		time.AfterFunc(10*time.Second, ts.Open)
		if err := tryMetadata(t, ts.saslConn(scramAnn)); err != nil {
			t.Errorf("during the start: %v", err)
		}
		const jwt = "eyJhbGciOiJFUzI1NiJ9.e30.AAAA"
		if err := tryMetadata(t, ts.saslConn(oauth.Auth{Token: jwt}.AsMechanism())); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("without signing keys: %v", err)
		}
	})
}

func TestReauthentication(t *testing.T) {
	saslTest(t, time.Minute, func(t *testing.T, ts *testServer) {
		ts.Open()
		bob := plain.Auth{User: "bob", Pass: "pen"}.AsMechanism()
		for i, pair := range [][2]kgosasl.Mechanism{{plainAnn, bob}, {plainAnn, scramAnn}, {tokenAnn, scramAnn}} {
			c := ts.saslConn(pair[0])
			if _, err := logIn(t, c, pair[1]); !errors.Is(err, kerr.SaslAuthenticationFailed) || tryMetadata(t, c) == nil {
				t.Errorf("change %d of the identity: %v", i, err)
			}
		}
		manual, automatic := ts.saslConn(nil), ts.saslConn(plainAnn)
		for i, want := range []error{nil, nil, kerr.IllegalSaslState} {
			last, err := logIn(t, manual, plainAnn)
			if !errors.Is(err, want) || err == nil && last.SessionLifetimeMillis != 60_000 {
				t.Errorf("login %d within a second: %+v, %v", i, last, err)
			}
		}
		for i := range 6 {
			if err := tryMetadata(t, manual); (err == nil) != (i < 2) {
				t.Errorf("after %d s without a new login: %v", 30*i, err)
			}
			if err := tryMetadata(t, automatic); err != nil {
				t.Error(err)
			}
			time.Sleep(30 * time.Second)
		}
	})
}

func TestConnectionsEndWithTheirCredential(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		if last, err := logIn(t, ts.saslConn(nil), tokenAnn); err != nil || last.SessionLifetimeMillis != 300_000 {
			t.Errorf("the session must end with the token: %+v, %v", last, err)
		}
		conns := []*wire.Conn{ts.saslConn(scramAnn), ts.saslConn(tokenAnn), ts.saslConn(plainAnn)}
		for closed, record := range []*metadatav1.Record{
			{Kind: &metadatav1.Record_UserScramCredential{UserScramCredential: pencilCredential("eve")}},
			{Kind: &metadatav1.Record_RemoveUserScramCredential{
				RemoveUserScramCredential: &metadatav1.RemoveUserScramCredential{Name: "ann", Mechanism: 1},
			}},
			{Kind: &metadatav1.Record_RemoveDelegationToken{RemoveDelegationToken: &metadatav1.RemoveDelegationToken{TokenId: "token"}}},
		} {
			before := ts.image()
			ts.setImage(fold(t, before, []*metadatav1.Record{record}))
			ts.CloseRevoked(fsm.Diff(before, ts.image()), ts.image())
			for i, c := range conns {
				if err := tryMetadata(t, c); (err != nil) != (i < closed) {
					t.Errorf("connection %d after change %d: %v", i, closed, err)
				}
			}
		}
		if last, _ := logIn(t, ts.saslConn(nil), scramAnn); *last.ErrorMessage != authenticationFailed {
			t.Errorf("a removed user got %+v", last)
		}
	})
}

func TestTheLoginHasOneDeadline(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		ts.Open()
		conns := []net.Conn{ts.pipe("INSIDE"), ts.pipe("INSIDE")}
		time.Sleep(20 * time.Second)
		if _, err := wire.NewConn(conns[0], wire.Options{}).Request(t.Context(), &kmsg.ApiVersionsRequest{}); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		if slices.ContainsFunc(conns, func(c net.Conn) bool { _, err := io.ReadAll(c); return err != nil }) ||
			time.Since(begun) != 10*time.Second {
			t.Errorf("closed after another %s, want 10 s", time.Since(begun))
		}
	})
}

func TestAnUnsupportedApiVersionsMayBeRepeatedOnce(t *testing.T) {
	saslTest(t, 0, func(t *testing.T, ts *testServer) {
		nc := ts.pipe("INSIDE")
		for i := range 3 {
			_, _ = nc.Write(rawRequest(18, 99, 1, "c", nil))
			if _, err := wire.ReadFrame(nc, 1<<20); (err == nil) != (i < 2) {
				t.Errorf("request %d: %v", i, err)
			}
		}
	})
}
