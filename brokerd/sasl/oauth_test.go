package sasl

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/hashicorp/go-hclog"
)

func oauthConfig() OAuthConfig {
	return OAuthConfig{
		KeysURL: &url.URL{Scheme: "https", Host: "provider"},
		Refresh: time.Hour, RetryMin: time.Second, RetryMax: 10 * time.Second,
		Audiences: []string{"skiff"}, Issuer: "provider", ClockSkew: 30 * time.Second, SubjectClaim: "sub",
	}
}

func newKey(id string) jose.JSONWebKey {
	return jose.JSONWebKey{KeyID: id, Algorithm: "EdDSA", Key: ed25519.NewKeyFromSeed(mac(nil, rand.Text()))}
}

func validClaims() map[string]any {
	return map[string]any{"sub": "ann", "aud": "skiff", "iss": "provider", "exp": time.Now().Add(time.Hour).Unix()}
}

func sign(key jose.JSONWebKey, claims map[string]any) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil))
	return must(jwt.Signed(signer).Claims(claims).Serialize())
}

func bearer(token string) string { return "n,,\x01auth=Bearer " + token + "\x01\x01" }

// provider serves one key, or fails while it has none.
type provider struct {
	key     atomic.Pointer[jose.JSONWebKey]
	fetches atomic.Int32
}

func newProvider(server *Server, key jose.JSONWebKey) *provider {
	p := &provider{}
	p.key.Store(&key)
	server.keys.client.Transport = p
	return p
}

func (p *provider) RoundTrip(*http.Request) (*http.Response, error) {
	p.fetches.Add(1)
	w := httptest.NewRecorder()
	if key := p.key.Load(); key == nil {
		w.WriteHeader(http.StatusBadGateway)
	} else {
		must(w.Write(must(json.Marshal(map[string][]any{"keys": {map[string]string{"kty": "future"}, key.Public()}}))))
	}
	return w.Result(), nil
}

func oauthLogin(t *testing.T, server *Server, token string) (*Login, error) {
	e := server.Start(OAuthBearer)
	reply, login, err := e.Step(t.Context(), nil, bearer(token))
	if reply == `{"status":"invalid_token"}` {
		_, login, err = e.Step(t.Context(), nil, "\x01")
	}
	return login, err
}

func TestHostileTokensAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, key := NewServer(Config{Mechanisms: []string{OAuthBearer}, OAuth: oauthConfig()},
			hclog.NewNullLogger()), newKey("k")
		p := newProvider(server, key)
		go server.Run(t.Context())
		synctest.Wait()
		with := func(claim string, value any) string {
			claims := validClaims()
			claims[claim] = value
			return sign(key, claims)
		}
		if login, err := oauthLogin(t, server, with("exp", time.Now().Unix()-10)); principalOf(login) != "User:ann" ||
			time.Until(login.Expires) != 20*time.Second {
			t.Fatalf("a token within the clock skew: %v, %v", login, err)
		}
		raw := base64.RawURLEncoding.EncodeToString
		for name, token := range map[string]string{
			"alg none": raw([]byte(`{"alg":"none","kid":"k"}`)) + "." + raw(must(json.Marshal(validClaims()))) + ".",
			"HS256": sign(jose.JSONWebKey{
				KeyID: "k", Algorithm: "HS256", Key: []byte(key.Public().Key.(ed25519.PublicKey)),
			}, validClaims()),
			"forged":          sign(newKey("k"), validClaims()),
			"unknown key":     sign(newKey("other"), validClaims()),
			"key id of 1 MiB": sign(newKey(strings.Repeat("k", 1<<20)), validClaims()),
			"other audience":  with("aud", "shop"), "no audience": with("aud", nil), "other issuer": with("iss", "me"),
			"valid tomorrow": with("nbf", time.Now().Unix()+86400), "issued tomorrow": with("iat", time.Now().Unix()+86400),
			"expired": with("exp", time.Now().Unix()-31), "no expiry": with("exp", nil), "no subject": with("sub", " "),
		} {
			if login, err := oauthLogin(t, server, token); login != nil || err == nil || errors.Is(err, ErrUnavailable) {
				t.Errorf("%s: got %v, %v", name, login, err)
			}
		}
		if n := p.fetches.Load(); n != 2 {
			t.Errorf("%d fetches, want one at the start and one for all unknown keys", n)
		}
	})
}

func TestSigningKeysFollowTheProvider(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := NewServer(Config{Mechanisms: []string{OAuthBearer}, OAuth: oauthConfig()}, hclog.NewNullLogger())
		first, second := newKey("first"), newKey("second")
		p := newProvider(server, first)
		p.key.Store(nil)
		go server.Run(t.Context())
		synctest.Wait()
		expect := func(key jose.JSONWebKey, want error) {
			t.Helper()
			if _, err := oauthLogin(t, server, sign(key, validClaims())); !errors.Is(err, want) {
				t.Fatalf("key %s: got %v, want %v", key.KeyID, err, want)
			}
		}
		expect(first, ErrUnavailable)
		p.key.Store(&first)
		time.Sleep(time.Minute)
		expect(first, nil)
		p.key.Store(&second)
		expect(second, nil)
		if login, _ := oauthLogin(t, server, sign(first, validClaims())); login != nil {
			t.Error("a withdrawn key is still accepted")
		}
		p.key.Store(nil)
		time.Sleep(61 * time.Minute)
		expect(second, nil)
		expect(first, ErrUnavailable)
	})
}

func TestAForgedKeyIDDoesNotFailLoginsWithANewKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := NewServer(Config{Mechanisms: []string{OAuthBearer}, OAuth: oauthConfig()}, hclog.NewNullLogger())
		p, added := newProvider(server, newKey("old")), newKey("new")
		go server.Run(t.Context())
		synctest.Wait()
		if _, err := oauthLogin(t, server, sign(newKey("forged"), validClaims())); err == nil {
			t.Fatal("a forged token was accepted")
		}
		p.key.Store(&added)
		for i, want := range []error{ErrUnavailable, nil} {
			_, err := oauthLogin(t, server, sign(added, validClaims()))
			if !errors.Is(err, want) || int(p.fetches.Load()) != 2+i {
				t.Errorf("got %v after %d fetches, want %v after %d", err, p.fetches.Load(), want, 2+i)
			}
			time.Sleep(unknownKeyInterval)
		}
	})
}
