package sasl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/loglimit"
)

const (
	// keySetBytesMax bounds a key set. Real ones have a few kilobytes.
	keySetBytesMax = 1 << 20
	// keyFetchTimeout bounds one fetch of the key set.
	keyFetchTimeout = 10 * time.Second
	// unknownKeyInterval is the minimum time between fetches for unknown key ids, which any client can make up.
	unknownKeyInterval = time.Minute
	// keyIDBytesMax is the longest unknown key id that is worth a fetch.
	keyIDBytesMax = 1 << 10
	// skippedKeysMax bounds the log lines about one key set.
	skippedKeysMax = 32
)

// keySet caches the signing keys of an identity provider. It keeps the last keys while the provider is unreachable.
type keySet struct {
	config OAuthConfig
	client *http.Client
	logger hclog.Logger
	// limited is for failures, which repeat.
	limited loglimit.Logger
	// skipped has the unusable keys of the last fetch, so that each is logged once. Only run uses it.
	skipped []skippedKey
	// wake asks run to fetch now.
	wake chan struct{}

	// mu guards the following.
	mu   sync.Mutex
	keys []jose.JSONWebKey
	// failure is the error of the last fetch.
	failure error
	// fetching is set while logins should wait for a fetch, and is closed when that fetch ends.
	fetching chan struct{}
	// lastWake is when an unknown key id last caused a fetch.
	lastWake time.Time
}

type skippedKey struct{ id, reason string }

func newKeySet(config OAuthConfig, logger hclog.Logger) *keySet {
	client := &http.Client{
		Timeout:   keyFetchTimeout,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config.KeysTLS, DisableKeepAlives: true},
		// A redirect could lead from https to http.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &keySet{config: config, client: client, logger: logger, limited: loglimit.New(logger,
		time.Minute), wake: make(chan struct{}, 1), fetching: make(chan struct{})}
}

// run fetches the keys until ctx is done.
func (s *keySet) run(ctx context.Context) {
	retry := s.config.RetryMin
	for ctx.Err() == nil {
		wait := s.config.Refresh
		if err := s.refresh(ctx); err == nil {
			retry = s.config.RetryMin
		} else if ctx.Err() == nil {
			s.limited.Warn("cannot fetch the signing keys for OAUTHBEARER", "url", s.location(), "error", err)
			wait, retry = retry, min(2*retry, s.config.RetryMax)
		}
		select {
		case <-time.After(wait):
		case <-s.wake:
		case <-ctx.Done():
		}
	}
}

// refresh fetches the keys once, and releases the logins that wait for them.
func (s *keySet) refresh(ctx context.Context) error {
	keys, err := s.fetch(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure = err; err == nil {
		s.keys = keys
	}
	if s.fetching != nil {
		close(s.fetching)
		s.fetching = nil
	}
	return err
}

// find returns the keys with an id, or all keys for an empty id. For an unknown id it may wait for a fetch, because the
// provider may have just added the key.
func (s *keySet) find(ctx context.Context, id string) ([]jose.JSONWebKey, error) {
	if keys, err := s.cached(id); err == nil {
		return keys, nil
	}
	if len(id) > keyIDBytesMax {
		return nil, fmt.Errorf("the token's key id is longer than %d bytes", keyIDBytesMax)
	}
	fetching := s.requestFetch()
	if fetching == nil {
		// The key may be new, and another client may have triggered the rate limit. Return a retriable error, because
		// clients treat a rejection as fatal.
		return nil, fmt.Errorf("%w: the token's key %.64q was not at sasl.oauthbearer.jwks.endpoint.url a moment ago; if this lasts, publish it there", ErrUnavailable, id)
	}
	select {
	case <-fetching:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: wait for the signing keys: %w", ErrUnavailable, ctx.Err())
	}
	return s.cached(id)
}

func (s *keySet) cached(id string) (keys []jose.JSONWebKey, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range s.keys {
		if id == "" || key.KeyID == id {
			keys = append(keys, key)
		}
	}
	switch {
	case len(keys) > 0:
		return keys, nil
	case s.failure != nil:
		return nil, fmt.Errorf("%w: fetch the signing keys: %w", ErrUnavailable, s.failure)
	}
	return nil, errors.New("the token is signed with an unknown key")
}

// requestFetch returns a channel that is closed after the next fetch, or nil if it is too early for another one.
func (s *keySet) requestFetch() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fetching == nil && time.Since(s.lastWake) >= unknownKeyInterval {
		s.fetching, s.lastWake = make(chan struct{}), time.Now()
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
	return s.fetching
}

// fetch reads the key set. It skips keys that it cannot use, as RFC 7517, section 5 recommends.
func (s *keySet) fetch(ctx context.Context) ([]jose.JSONWebKey, error) {
	body, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var set struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(io.LimitReader(body, keySetBytesMax)).Decode(&set); err != nil {
		return nil, fmt.Errorf("decode the key set: %w", err)
	}
	keys, skipped := parseKeys(set.Keys)
	for _, key := range skipped {
		if !slices.Contains(s.skipped, key) {
			s.logger.Warn("signing key for OAUTHBEARER skipped", "url", s.location(), "key_id", key.id, "reason", key.reason)
		}
	}
	s.skipped = skipped
	if len(keys) == 0 {
		return nil, errors.New("the key set has no public signing key")
	}
	return keys, nil
}

func parseKeys(list []json.RawMessage) (keys []jose.JSONWebKey, skipped []skippedKey) {
	for _, raw := range list {
		var published publishedKey
		malformed := json.Unmarshal(raw, &published) // reads the other members after one of a wrong type
		if !published.signs() {
			continue
		}
		key, err := published.parse()
		if err = cmp.Or(malformed, err); err == nil {
			keys = append(keys, key)
		} else if len(skipped) < skippedKeysMax {
			skipped = append(skipped, skippedKey{fmt.Sprintf("%.200s", published.ID), fmt.Sprintf("%.200s", err)})
		}
	}
	return keys, skipped
}

// location returns the URL of the keys without its user and its query, which can hold secrets.
func (s *keySet) location() string {
	u := s.config.KeysURL
	return (&url.URL{Scheme: u.Scheme, Opaque: u.Opaque, Host: u.Host, Path: u.Path}).String()
}

func (s *keySet) open(ctx context.Context) (io.ReadCloser, error) {
	location := s.config.KeysURL
	if location.Scheme == "file" {
		return os.Open(cmp.Or(location.Path, location.Opaque))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, location.String(), nil)
	if err != nil {
		return nil, err
	}
	resp, err := s.client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		failed.URL = s.location()
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("HTTP status %d, want 200", resp.StatusCode), resp.Body.Close())
	}
	return resp.Body, nil
}

// rsaBitsMin is the smallest RSA key that RFC 7518 allows.
const rsaBitsMin = 2048

// coordinateBytes has the length of x and y on each curve.
var coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}

// publishedKey has the members of a JSON Web Key that verification needs. As in Kafka, the others may be wrong:
// providers publish thumbprints in hex, and "RSA" as the algorithm.
type publishedKey struct {
	ID         string   `json:"kid"`
	Type       string   `json:"kty"`
	Use        string   `json:"use"`
	Operations []string `json:"key_ops"`
	Curve      string   `json:"crv"`
	N          string   `json:"n"`
	E          string   `json:"e"`
	X          string   `json:"x"`
	Y          string   `json:"y"`
	Private    string   `json:"d"`
}

// signs reports whether the provider may sign with the key. Key sets also have keys for encryption.
func (k *publishedKey) signs() bool {
	return cmp.Or(k.Use, "sig") == "sig" &&
		(len(k.Operations) == 0 || slices.Contains(k.Operations, "verify") || slices.Contains(k.Operations, "sign"))
}

// parse returns the key, or why it cannot verify tokens.
func (k *publishedKey) parse() (key jose.JSONWebKey, err error) {
	if k.Private != "" {
		return key, errors.New("the key set reveals the private key; publish only the public part")
	}
	members := map[string]string{"kid": k.ID, "kty": k.Type, "crv": k.Curve}
	for name, text := range map[string]string{"n": k.N, "e": k.E, "x": k.X, "y": k.Y} {
		if text == "" {
			continue
		}
		if members[name], err = canonicalNumber(text, coordinateBytes[k.Curve]); err != nil {
			return key, errors.New("a number is not in base64")
		}
	}
	raw, err := json.Marshal(members)
	if err != nil {
		return key, err
	}
	if err := key.UnmarshalJSON(raw); err != nil {
		return key, err
	}
	if public, ok := key.Key.(*rsa.PublicKey); ok && public.N.BitLen() < rsaBitsMin {
		return key, fmt.Errorf("the RSA key has %d bits, want at least %d", public.N.BitLen(), rsaBitsMin)
	}
	if !key.IsPublic() {
		return key, fmt.Errorf("the type is %.20q, want RSA, EC or OKP", k.Type)
	}
	return key, nil
}

var toURLAlphabet = strings.NewReplacer("+", "-", "/", "_", "=", "", " ", "")

// canonicalNumber rewrites any kind of base64 as RFC 7518 requires. It adds or removes leading zeros to get size bytes,
// unless size is 0. Java writes a sign byte, and omits leading zeros.
func canonicalNumber(text string, size int) (string, error) {
	number, err := base64.RawURLEncoding.DecodeString(toURLAlphabet.Replace(text))
	if size > 0 {
		number = bytes.TrimLeft(number, "\x00")
		number = append(make([]byte, max(0, size-len(number))), number...)
	}
	return base64.RawURLEncoding.EncodeToString(number), err
}
