package sasl

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/hashicorp/go-hclog"
)

// Kafka 4.4 accepts the first three keys too.
func TestKeysAreReadLenientlyAndSkippedOnesAreLogged(t *testing.T) {
	t.Parallel()
	rsaKey, ecKey := must(rsa.GenerateKey(rand.Reader, rsaBitsMin)), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	signed := func(number []byte) string { return base64.StdEncoding.EncodeToString(append([]byte{0}, number...)) }
	n, point := signed(rsaKey.N.Bytes()), must(ecKey.PublicKey.Bytes())
	path := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(path, must(json.Marshal(map[string][]map[string]any{"keys": {
		{"kid": "padded", "kty": "RSA", "n": n, "e": "AQAB"},
		{"kid": "labels", "kty": "RSA", "n": n[:76] + "\r\n" + n[76:], "e": "AQAB", "alg": "RSA", "x5t": "zz!", "x5u": ":::"},
		{"kid": "sign byte", "kty": "EC", "crv": "P-256", "x": signed(point[1:33]), "y": signed(point[33:])},
		{"kid": "encrypts", "kty": "RSA", "n": n, "e": "AQAB", "use": "enc"},
		{"kid": "short", "kty": "RSA", "n": n[:172], "e": "AQAB"},
		{"kid": "private", "kty": "RSA", "n": n, "e": "AQAB", "d": "AQAB"},
		{"kid": "secret", "kty": "oct", "k": "AQAB"},
		{"kid": "number", "kty": "RSA", "n": n, "e": 65537},
	}})), 0o600); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	config := oauthConfig()
	config.KeysURL = &url.URL{Scheme: "file", Path: path}
	server := NewServer(Config{Mechanisms: []string{OAuthBearer}, OAuth: config},
		hclog.New(&hclog.LoggerOptions{Output: &log}))
	for range 2 {
		if err := server.keys.refresh(t.Context()); err != nil || len(server.keys.keys) != 3 {
			t.Fatalf("%d keys: %v\n%s", len(server.keys.keys), err, &log)
		}
	}
	for _, key := range []jose.JSONWebKey{
		{KeyID: "padded", Algorithm: "RS256", Key: rsaKey}, {KeyID: "labels", Algorithm: "RS512", Key: rsaKey},
		{KeyID: "sign byte", Algorithm: "ES256", Key: ecKey},
	} {
		if login, err := oauthLogin(t, server, sign(key, validClaims())); principalOf(login) != "User:ann" {
			t.Errorf("key %s: %v", key.KeyID, err)
		}
	}
	for id, want := range map[string]int{"encrypts": 0, "short": 1, "private": 1, "secret": 1, "number": 1} {
		if strings.Count(log.String(), "key_id="+id+" reason=") != want {
			t.Errorf("want %d lines about the key %s:\n%s", want, id, &log)
		}
	}
}
