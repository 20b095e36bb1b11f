package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
)

const timeout = 30 * time.Second

// start returns a cluster with a topic, and the options for its quorum. No node has an admin port.
func start(t *testing.T, brokers int) (*brokerdtest.Cluster, Options) {
	c := brokerdtest.New(t, 1, brokers, nil)
	c.CreateTopic("orders", 2, 1, nil)
	return c, Options{
		Cluster: inspect.Config{
			Controllers: []string{c.Quorum.Nodes[0].Addr}, Timeout: timeout,
			Version: "test", Dial: c.Quorum.Net.Host("tool").Dial,
		},
	}
}

// serveAdmin starts a stand-in for the admin port of a broker. Its pages other than /status come from rest.
func serveAdmin(t *testing.T, c *brokerdtest.Cluster, host, status string, rest http.HandlerFunc) {
	listener, err := c.Quorum.Net.Host(host).Listen(9645)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/status", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, status) })
	mux.HandleFunc("/", rest)
	server := &http.Server{Handler: mux}
	t.Cleanup(func() { server.Close() })
	go server.Serve(listener) //nolint:errcheck // it returns when the test closes it
}

// expectBundle collects a bundle within the timeout. want maps the name of a file to a part of its content, or
// "missing NAME" to a part of the reason.
func expectBundle(t *testing.T, o Options, bytesMax int, want map[string]string) {
	t.Helper()
	begin := time.Now()
	data, _, err := collect(t.Context(), o, bytesMax)
	if took := time.Since(begin); err != nil || took > timeout { // the time of a bubble is exact
		t.Fatalf("%v after %s", err, took)
	}
	got := unpack(t, data)
	var manifest Manifest
	if err := json.Unmarshal([]byte(got["manifest.json"]), &manifest); err != nil || len(manifest.Files) != len(got)-1 {
		t.Fatalf("the archive has %d files and the manifest %+v, %v", len(got), manifest, err)
	}
	for _, m := range manifest.Missing {
		got["missing "+m.Name] = m.Reason
	}
	for name, text := range want {
		if content, ok := got[name]; !ok || !strings.Contains(content, text) {
			t.Errorf("%s is %.300q, want %q; the manifest is %+v", name, content, text, manifest)
		}
	}
}

func unpack(t *testing.T, data []byte) map[string]string {
	t.Helper()
	plain, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for archive := tar.NewReader(plain); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		content, readErr := io.ReadAll(archive)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(header.Name, directory)] = string(content)
	}
}

func TestBundleHasWhatEachKindOfAddressGives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, o := start(t, 1)
		serveAdmin(t, c, "b1", `{"role": "broker", "node_id": 1}`, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.URL, r.Header["Authorization"])
		})
		o.AdminToken = "open"
		served := map[string]string{
			"topics.json": `"end_offset": 0`, "brokers.json": "b1:9092", "groups.json": "[]", "transactions.json": "[]",
			"broker-1/dynamic-config.json": "log.retention.ms",
			"broker-1/metrics.txt":         "/metrics [Bearer open]", "manifest.json": c.Image().ClusterID(),
		}
		expectBundle(t, o, totalBytesMax, served)
		expectBundle(t, o, totalBytesMax, map[string]string{
			"doctor.json": `"healthy": true`, "history.json": "topic orders was created",
			"quorum.json": "c1:9093", "reassignments.json": "[]",
			"missing admin port c1:9644": "refused", "missing quorum-101/status.json": "no admin port",
		})
		expectBundle(t, o, 100, map[string]string{"missing history.json": "size limit"})

		o.Cluster.Controllers, o.Cluster.Brokers = nil, []string{"b1:9092"}
		served["missing doctor.json"], served["missing history.json"] = "only brokers", "only brokers"
		expectBundle(t, o, totalBytesMax, served)
	})
}

func TestBundleOfABrokenClusterEndsInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, o := start(t, 1)
		serveAdmin(t, c, "other", `{"role": "broker", "node_id": 7}`, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, "alive")
		})
		c.Quorum.Net.Partition("tool", "b1")
		expectBundle(t, o, totalBytesMax, map[string]string{
			"topics.json": `"end_offset": null`, "doctor.json": "broker 1 is not fenced, but",
			"missing groups.json": "b1:9092", "missing admin port b1:9645": "",
		})
		c.Quorum.Net.Partition("tool", "c1")
		o.Admins = []string{"b1:9645", "other:9645"}
		expectBundle(t, o, totalBytesMax, map[string]string{
			"doctor.json": `"healthy": false`, "missing history.json": "c1:9093", "broker-7/metrics.txt": "alive",
		})
		c.Quorum.Net.Rejoin("tool", "b1")
		o.Cluster.Brokers = []string{"b1:9092"}
		expectBundle(t, o, totalBytesMax,
			map[string]string{"topics.json": "orders", "brokers.json": "b1:9092", "missing history.json": "c1:9093"})
	})
}

func TestBundleDoesNotTrustAnAdminPort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, o := start(t, 1)
		o.Admins = []string{"foreign:9645", "escaping:9645", "http://hostile:9645/"}
		serveAdmin(t, c, "foreign", `{"role": "broker", "node_id": 1, "cluster_id": "another"}`, http.NotFound)
		serveAdmin(t, c, "escaping", `{"role": "../../etc", "node_id": 1}`, http.NotFound)
		serveAdmin(t, c, "hostile", `{"role": "broker", "node_id": 2}`, func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/config":
				http.Redirect(w, r, "http://foreign:9645/status", http.StatusFound)
			case "/metrics":
				_, _ = w.Write(make([]byte, fileBytesMax+2)) // the client hangs up
			default:
				<-r.Context().Done()
			}
		})
		expectBundle(t, o, totalBytesMax, map[string]string{
			"missing admin port foreign:9645":  `belongs to cluster "another"`,
			"missing admin port escaping:9645": "not the admin port",
			"missing broker-2/config.json":     "HTTP 302", "missing broker-2/metrics.txt": "larger than 32 MiB",
			"missing broker-2/goroutines.txt": "no response",
		})
	})
}
