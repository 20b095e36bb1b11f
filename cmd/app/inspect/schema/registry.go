// Package schema decodes keys and values in the wire format of Confluent's schema registry to JSON. It treats both the
// payloads and the schemas as hostile (docs/internals/design/limits.md#console).
//
//	byte 0   bytes 1 to 4   only for Protobuf   the rest
//	0        schema id      message indexes     Avro, Protobuf or JSON
package schema

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/skiffmq/skiff/internal/exit"
)

const (
	prefixBytes = 5
	// schemaBytesMax and schemasMax limit a schema together with all that it references.
	schemaBytesMax, schemasMax = 512 << 10, 100
	// cachedBytesMax limits the text of the cached schemas. A compiled schema is about ten times as large.
	cachedBytesMax = 2 << 20
	// entryBytes is what a cache entry costs without any text.
	entryBytes = 1 << 10
	// loadTimeout limits the requests for one schema and its references.
	loadTimeout = 3 * time.Second
	// retryAfter is how long a failure is cached, so that a page of records costs one failed request.
	retryAfter = 10 * time.Second
	// depthMax limits the nesting of a value. It is the default of Protobuf for Java.
	depthMax = 100
)

var (
	// ErrUnavailable is returned when the registry does not respond or refuses the credentials.
	ErrUnavailable = errors.New("the schema registry is unavailable")
	errTooLarge    = errors.New("it is too large to decode")
)

// Decoded is a key or a value as JSON.
type Decoded struct {
	SchemaID int32 `json:"schema_id"`
	// Format is "Avro", "Protobuf" or "JSON". It is empty if the schema is unknown.
	Format string `json:"format,omitempty"`
	// Name is the full name of the record or the message, if it has one.
	Name string `json:"name,omitempty"`
	// Either JSON or Error is set.
	JSON  json.RawMessage `json:"json,omitempty"`
	Error string          `json:"error,omitempty"`
}

// Registry is a client of a schema registry. It caches schemas, and no records. It is safe for concurrent use.
type Registry struct {
	// address has no credentials, so errors can contain it.
	address *url.URL
	user    *url.Userinfo
	client  *http.Client

	// mu guards the following.
	mu          sync.Mutex
	cached      map[int32]compiled
	cachedBytes int
	// outage is the last ErrUnavailable.
	outage compiled
}

// compiled is a schema, or the reason why it cannot be used.
type compiled struct {
	format string
	// decode returns at most limit bytes of JSON.
	decode func(payload []byte, limit int) (name string, text []byte, err error)
	err    error
	loaded time.Time
}

// NewRegistry returns a client for a URL, which may have a user and a password. It does not connect.
func NewRegistry(address string) (*Registry, error) {
	u, err := url.Parse(address) // its error would show the password
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
		u.RawQuery+u.Fragment != "" || strings.Contains(u.Path, "@") {
		return nil, exit.Usage("write it as http://HOST:PORT or https://USER:PASSWORD@HOST, and percent-encode special characters in the password",
			"the address of the schema registry is not a valid URL")
	}
	r := &Registry{address: u, user: u.User, cached: map[int32]compiled{}}
	r.client = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	u.User = nil
	return r, nil
}

// Decode returns nil if data does not begin with a schema id, or if r is nil. Otherwise the result has at most limit
// bytes of JSON, or the text of the returned error.
func (r *Registry) Decode(ctx context.Context, data []byte, limit int) (*Decoded, error) {
	id, ok := IDOf(data)
	if !ok || r == nil {
		return nil, nil
	}
	s := r.schema(ctx, id)
	d, err := &Decoded{SchemaID: id, Format: s.format}, s.err
	if err == nil {
		if d.Name, d.JSON, err = s.decode(data[prefixBytes:], limit); err == nil && len(d.JSON) > limit {
			err = errTooLarge
		}
	}
	if err != nil {
		d.JSON, d.Error = nil, fmt.Sprintf("%.300s", err) // a library may quote much of a schema
	}
	return d, err
}

// IDOf returns the schema id that data begins with. Other data can look the same, for example a big-endian number.
func IDOf(data []byte) (id int32, ok bool) {
	if len(data) < prefixBytes || data[0] != 0 {
		return 0, false
	}
	id = int32(binary.BigEndian.Uint32(data[1:]))
	return id, id > 0
}

func (r *Registry) schema(ctx context.Context, id int32) compiled {
	current := func(s compiled) bool { return s.decode != nil || s.err != nil && time.Since(s.loaded) < retryAfter }
	r.mu.Lock()
	s, outage := r.cached[id], r.outage
	r.mu.Unlock()
	if current(s) {
		return s
	}
	if current(outage) {
		return outage
	}
	l := &loader{Registry: r, seen: map[string]bool{}}
	s = l.compile(ctx, id)
	s.loaded = time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case ctx.Err() != nil: // the failure belongs to this caller
	case errors.Is(s.err, ErrUnavailable):
		r.outage = s
	default:
		if r.cachedBytes += entryBytes + l.bytes; r.cachedBytes > cachedBytesMax {
			r.cached, r.cachedBytes = map[int32]compiled{}, entryBytes+l.bytes
		}
		r.cached[id] = s
	}
	return s
}

// source is a schema as the registry returns it.
type source struct {
	// name is how other schemas import it.
	name       string
	Type       string `json:"schemaType"`
	Text       string `json:"schema"`
	References []struct {
		Name    string `json:"name"`
		Subject string `json:"subject"`
		Version int    `json:"version"`
	} `json:"references"`
}

// loader reads one schema with its references.
type loader struct {
	*Registry
	// sources has each schema after those that it references.
	sources []source
	seen    map[string]bool
	bytes   int
}

func (l *loader) compile(ctx context.Context, id int32) (s compiled) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	err := l.load(ctx, fmt.Sprintf("schema-%d.proto", id), fmt.Sprintf("schemas/ids/%d", id))
	if err == nil {
		switch kind := l.sources[len(l.sources)-1].Type; kind {
		case "", "AVRO":
			s, err = compileAvro(l.sources)
		case "PROTOBUF":
			s, err = compileProtobuf(ctx, l.sources)
		case "JSON":
			s = compiled{format: "JSON", decode: decodeJSON}
		default:
			err = fmt.Errorf("unknown schema type %q", kind)
		}
	}
	if err != nil && !errors.Is(err, ErrUnavailable) {
		err = fmt.Errorf("schema %d: %.200s", id, err.Error())
	}
	s.err = err
	return s
}

func (l *loader) load(ctx context.Context, name, path string) error {
	if l.seen[name] {
		return nil
	}
	if l.seen[name] = true; len(l.seen) > schemasMax {
		return fmt.Errorf("it references more than %d schemas", schemasMax)
	}
	body, err := l.get(ctx, path)
	if err != nil {
		return err
	}
	s := source{name: name}
	if err := json.Unmarshal(body, &s); err != nil || s.Text == "" {
		return fmt.Errorf("%w: %s/%s has not returned a schema", ErrUnavailable, l.address, path)
	}
	for _, ref := range s.References {
		if err := l.load(ctx, ref.Name,
			fmt.Sprintf("subjects/%s/versions/%d?deleted=true", url.PathEscape(ref.Subject), ref.Version)); err != nil {
			return err
		}
	}
	l.sources = append(l.sources, s)
	return nil
}

func (l *loader) get(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(l.address.String(), "/")+"/"+path, nil)
	if err != nil {
		return nil, err
	}
	if password, _ := l.user.Password(); l.user != nil {
		req.SetBasicAuth(l.user.Username(), password)
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	resp, err := l.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusNotFound, http.StatusForbidden: // both concern only this schema
		return nil, fmt.Errorf("the registry responds to %s with %d %s",
			path, resp.StatusCode, http.StatusText(resp.StatusCode))
	default:
		return nil, fmt.Errorf("%w: %s responds with %d %s",
			ErrUnavailable, l.address, resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, int64(schemaBytesMax-l.bytes+1)))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if l.bytes += len(body); l.bytes > schemaBytesMax {
		return nil, fmt.Errorf("it has more than %d KiB with its references", schemaBytesMax>>10)
	}
	return body, nil
}

func decodeJSON(payload []byte, _ int) (string, []byte, error) {
	if !json.Valid(payload) || !utf8.Valid(payload) {
		return "", nil, errors.New("the payload is not valid JSON")
	}
	return "", payload, nil
}
