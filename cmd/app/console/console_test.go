package console

import (
	"context"
	"encoding/json"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
)

// site is a console with a cluster, both inside a synctest bubble.
type site struct {
	t       *testing.T
	console *Console
	cluster *brokerdtest.Cluster
	kafka   *kgo.Client
}

// start starts one quorum node, three brokers and a console. Call it inside synctest.Test.
func start(t *testing.T) *site { return startOn(t, brokerdtest.New(t, 1, 3, nil), nil) }

// startOn starts a console for a cluster. If change is not nil, it can alter the console's connection.
func startOn(t *testing.T, cluster *brokerdtest.Cluster, change func(*inspect.Config)) *site {
	cfg := inspect.Config{Dial: cluster.Quorum.Net.Host("console").Dial, Timeout: 10 * time.Second, Version: "test"}
	for _, n := range cluster.Quorum.Nodes {
		cfg.Controllers = append(cfg.Controllers, n.Addr)
	}
	if change != nil {
		change(&cfg)
	}
	connection := inspect.New(cfg)
	s := &site{t: t, console: New(Config{Cluster: connection, Timeout: cfg.Timeout}), cluster: cluster, kafka: cluster.Client()}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var running sync.WaitGroup
	running.Go(func() { s.console.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
		connection.Close()
	})
	return s
}

// onlyBrokers is for startOn. It gives the console what --bootstrap-server does.
func onlyBrokers(cluster *brokerdtest.Cluster) func(*inspect.Config) {
	return func(cfg *inspect.Config) {
		cfg.Controllers = nil
		for b := range cluster.Image().Brokers() {
			cfg.Brokers = append(cfg.Brokers, b.Listeners[0].Address())
		}
	}
}

type response struct {
	Status int
	Header http.Header
	Body   string
	// Text is the content of the main element, without tags and with single spaces.
	Text string
}

var (
	inlineTag = regexp.MustCompile(`</?(a|b|bdi|code|i|small|span|strong|time)\b[^>]*>`)
	anyTag    = regexp.MustCompile(`<[^>]*>`)
	// forbidden matches what the content security policy blocks, and what html/template writes for an unsafe value.
	forbidden = regexp.MustCompile(`<style|<script>|<\w+(\s+[\w-]+(="[^"]*")?)*\s+(style|on[a-z]+)=|ZgotmplZ`)
)

// get requests a page. headers are names and values.
func (s *site) get(path string, headers ...string) response {
	s.t.Helper()
	req, w := httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, path, nil), httptest.NewRecorder()
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	s.console.ServeHTTP(w, req)
	r := response{Status: w.Code, Header: w.Header(), Body: w.Body.String()}
	if r.Status == http.StatusInternalServerError {
		s.t.Fatalf("%s: %s", path, r.Body)
	}
	if _, content, ok := strings.Cut(r.Body, "<main"); ok {
		content, _, _ = strings.Cut("<main"+content, "</main>")
		r.Text = strings.Join(strings.Fields(html.UnescapeString(anyTag.ReplaceAllString(inlineTag.ReplaceAllString(content,
			""), " "))), " ")
		if found := forbidden.FindString(r.Body); found != "" || !utf8.ValidString(r.Body) {
			s.t.Errorf("%s has %q, or invalid UTF-8", path, found)
		}
	}
	return r
}

// await requests a page until its text has all texts.
func (s *site) await(path string, texts ...string) response {
	s.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		r := s.get(path)
		missing := slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return strings.Contains(r.Text, text) })
		if len(missing) == 0 {
			return r
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%s (status %d) lacks %q: %s", path, r.Status, missing, r.Text)
		}
	}
}

// json decodes the JSON twin of a page.
func (s *site) json(path string, value any) {
	s.t.Helper()
	r := s.get(path, "Accept", "application/json")
	if err := json.Unmarshal([]byte(r.Body), value); err != nil || r.Status != http.StatusOK {
		s.t.Fatalf("%s: status %d (%v): %s", path, r.Status, err, r.Body)
	}
}

func (s *site) createTopic(name string, partitions int32, replicas int16) {
	s.t.Helper()
	s.cluster.CreateTopic(name, partitions, replicas, nil)
	s.offset()
}

// offset returns the metadata offset of the quorum, after the console has reached it.
func (s *site) offset() int64 {
	s.t.Helper()
	offset := s.cluster.Image().AppliedOffset()
	s.cluster.Await("the console has the metadata", func() bool {
		m, err := s.console.past.At(s.t.Context(), "")
		return err == nil && m.Offset >= offset
	})
	return offset
}
