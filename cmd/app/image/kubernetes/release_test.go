package kubernetes

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
)

// world is an API server and a Skiff cluster. Requests arrive one at a time, while the test waits for them.
type world struct {
	*Release
	t *testing.T
	// objects has the JSON of each object by "resource/name". The values of a Secret stay in base64.
	objects map[string]*object[string]
	// events lists the writes and the commands, in order.
	events []string
	// refuse makes the commands fail that contain it.
	refuse string
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, objects: map[string]*object[string]{}}
	server := httptest.NewTLSServer(w)
	t.Cleanup(server.Close)
	host, port, err := net.SplitHostPort(server.Listener.Addr().String())
	w.must(err)
	t.Setenv("KUBERNETES_SERVICE_HOST", host)
	t.Setenv("KUBERNETES_SERVICE_PORT", port)
	dir, authority := t.TempDir(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, content := range map[string]string{"namespace": "ns", "token": "secret", "ca.crt": string(authority)} {
		w.must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	api, err := NewAPI(dir)
	w.must(err)
	w.Release = &Release{
		Name: "s", Domain: "ns.svc.local", Brokers: 3, Voters: 3,
		Certificates: Issued, API: api, Logger: hclog.NewNullLogger(),
		ClusterID: func(context.Context) (string, error) { return "ID", nil },
		Skiff: func(_ context.Context, _ string, args ...string) error {
			line := strings.Join(slices.DeleteFunc(slices.Clone(args), func(a string) bool { return strings.Contains(a, "@") }), " ")
			if w.events = append(w.events, line); w.refuse != "" && strings.Contains(line, w.refuse) {
				return errors.New("refused")
			}
			return nil
		},
	}
	return w
}

func (w *world) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/api/v1/"), "namespaces/ns/")
	var body object[string]
	if r.Method != http.MethodGet {
		w.must(json.NewDecoder(r.Body).Decode(&body))
		key = strings.TrimSuffix(key, "/"+body.Metadata.Name)
		key = path.Join(key, body.Metadata.Name)
		w.events = append(w.events, r.Method+" "+key)
	}
	switch stored := w.objects[key]; {
	case r.Header.Get("Authorization") != "Bearer secret":
		out.WriteHeader(http.StatusUnauthorized)
	case key == "persistentvolumeclaims" && r.URL.RawQuery == "": // the claims have no labels
		var items []*object[string]
		for _, name := range slices.Sorted(maps.Keys(w.objects)) {
			if strings.HasPrefix(name, key) {
				items = append(items, w.objects[name])
			}
		}
		w.must(json.NewEncoder(out).Encode(map[string]any{"items": items}))
	case r.Method == http.MethodPost:
		body.Metadata.ResourceVersion, w.objects[key] = "1", &body
	case stored == nil:
		out.WriteHeader(http.StatusNotFound)
	case r.Method == http.MethodPatch:
		maps.Copy(stored.Data, body.Data)
	case r.Method == http.MethodDelete:
		delete(w.objects, key)
	default:
		w.must(json.NewEncoder(out).Encode(stored))
	}
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Error(err)
	}
}

func (w *world) secret(suffix string) secretData {
	secret, err := w.readSecret(w.t.Context(), suffix)
	w.must(err)
	return secret.Data
}

// install runs the hook, and creates what Helm and the StatefulSets would.
func (w *world) install(clusterID string, pods ...string) {
	w.must(w.Prepare(w.t.Context(), time.Now()))
	w.objects["configmaps/s-cluster"] = &object[string]{
		Data: map[string]string{certificatesKey: string(w.Certificates), clusterIDKey: clusterID},
	}
	for _, pod := range pods {
		w.objects["persistentvolumeclaims/data-"+pod] = &object[string]{Metadata: metadata{Name: "data-" + pod}}
	}
	w.events = nil
}

func (w *world) expect(events ...string) {
	w.t.Helper()
	if !slices.Equal(w.events, events) {
		w.t.Errorf("got\n%s\nwant\n%s", strings.Join(w.events, "\n"), strings.Join(events, "\n"))
	}
	w.events = nil
}

func (w *world) expectRefusal(text string) {
	w.t.Helper()
	if err := w.Prepare(w.t.Context(), time.Now()); err == nil || !strings.Contains(err.Error(), text) {
		w.t.Errorf("got %v, want an error with %q", err, text)
	}
}

func TestUpgradeChangesOnlyTheCertificatesThatItMust(t *testing.T) {
	w := newWorld(t)
	w.install("ID", "s-broker-3", "s-quorum-1003")
	w.must(w.Prepare(t.Context(), time.Now()))
	w.expect()

	before := w.secret("broker-tls")
	w.Brokers = 4
	w.must(w.Prepare(t.Context(), time.Now()))
	w.expect("PATCH secrets/s-broker-tls")
	if after := w.secret("broker-tls"); len(after["4.key"]) == 0 || !slices.Equal(after["1.key"], before["1.key"]) {
		t.Errorf("want a key for broker 4, and the old one for broker 1; got the files %v", slices.Sorted(maps.Keys(after)))
	}

	w.ExternalHost = "b{id}.example.com"
	w.must(w.Prepare(t.Context(), time.Now()))
	ca, err := pki.ParseAuthority(w.secret("ca")["ca.crt"], w.secret("ca")["ca.key"])
	w.must(err)
	brokers := w.secret("broker-tls")
	if !ca.IsCurrent(pki.Broker(2, "b2.example.com", "s-broker-2.s-broker.ns.svc.local", "s.ns.svc.local"),
		brokers["2.crt"], brokers["2.key"], time.Now()) {
		t.Error("the certificate of broker 2 lacks one of its names")
	}
}

func TestCertificatesAreRenewedAndOtherSecretsStay(t *testing.T) {
	const day = 24 * time.Hour
	w := newWorld(t)
	w.install("ID")
	w.must(w.writeSecrets(t.Context(), time.Now().Add(270*day)))
	w.expect()
	w.must(w.writeSecrets(t.Context(), time.Now().Add(310*day)))
	w.expect("PATCH secrets/s-quorum-tls", "PATCH secrets/s-broker-tls",
		"PATCH secrets/s-console-tls", "PATCH secrets/s-admin-tls")
}

func TestLostCAIsNotReplacedSilently(t *testing.T) {
	w := newWorld(t)
	w.install("ID")
	delete(w.objects, "secrets/s-ca")
	w.expectRefusal("Secret s-ca is missing")
	w.expect()
}

func TestOwnCertificatesAreOnlyRead(t *testing.T) {
	w := newWorld(t)
	w.Certificates = Own
	w.expectRefusal("no Secret s-admin-tls")
	w.objects["secrets/s-admin-tls"] = &object[string]{Data: map[string]string{"ca.crt": "b3du"}}
	w.must(w.Prepare(t.Context(), time.Now()))
	w.expect("POST secrets/s-superuser", "POST secrets/s-metrics")
	if got := string(w.secret(superuserSecret)["ca.crt"]); got != "own" {
		t.Errorf("clients trust %q, want the operator's CA", got)
	}
}

func TestSecurityOfARunningClusterCannotChange(t *testing.T) {
	w := newWorld(t)
	w.install("ID")
	w.Certificates = None
	w.expectRefusal(`from "issued" to "none"`)
	w.expect()
}

func TestClaimsAreDeletedOnlyAfterTheirNodesWereRemoved(t *testing.T) {
	const (
		brokers = "broker remove --keep-certificate 4"
		voters  = "quorum apply --voters --cluster-id ID --no-init"
	)
	w := newWorld(t)
	w.install("ID", "s-broker-3", "s-broker-4", "s-quorum-1003", "s-quorum-1004", "other-broker-9", "s-broker-x-broker-9")

	w.refuse = "quorum"
	w.expectRefusal("refused")
	w.expect(brokers+" --dry-run", voters+" --dry-run")

	w.refuse = ""
	skiff := w.Skiff
	w.Skiff = func(ctx context.Context, input string, args ...string) error {
		if !slices.Contains(args, "--dry-run") {
			return errors.New("interrupted")
		}
		return skiff(ctx, input, args...)
	}
	w.expectRefusal("interrupted")
	w.expect(brokers+" --dry-run", voters+" --dry-run")

	w.Skiff = skiff
	w.must(w.Prepare(t.Context(), time.Now()))
	w.expect(brokers+" --dry-run", voters+" --dry-run",
		brokers, "DELETE persistentvolumeclaims/data-s-broker-4", voters, "DELETE persistentvolumeclaims/data-s-quorum-1004")
}

func TestClaimsOfAnUnknownClusterStay(t *testing.T) {
	w := newWorld(t)
	w.install("", "s-broker-4")
	w.must(w.Prepare(t.Context(), time.Now()))
	delete(w.objects, "configmaps/s-cluster")
	if err := w.Prepare(t.Context(), time.Now()); exit.CodeOf(err) != exit.CodeRefused {
		t.Errorf("a new installation with fewer brokers: got %v, want a refusal", err)
	}
	w.expect()
}

func TestQuorumIsInitialisedOnlyOnce(t *testing.T) {
	w := newWorld(t)
	w.Certificates = None
	w.install("")
	maintain := func() (result error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w.Maintain(ctx, func(err error) { result = err; cancel() })
		return result
	}
	w.must(maintain())
	w.expect("quorum apply --voters", "PATCH configmaps/s-cluster")
	w.must(maintain())
	w.expect("quorum apply --voters --cluster-id ID --no-init")

	delete(w.objects, "configmaps/s-cluster")
	if err := maintain(); !errors.Is(err, errNotFound) {
		t.Errorf("without the ConfigMap: got %v, want %v", err, errNotFound)
	}
	w.expect()
}

func TestRackIsTheLabelOfTheNode(t *testing.T) {
	w := newWorld(t)
	w.objects["nodes/n"] = &object[string]{Metadata: metadata{Labels: map[string]string{"zone": "a"}}}
	got := map[string]string{}
	for _, label := range []string{"zone", "other"} {
		settings, err := w.Rack(t.Context(), "n", label)
		w.must(err)
		got[label], _, _ = strings.Cut(settings, "\n")
	}
	if want := map[string]string{"zone": "broker.rack=a", "other": "broker.rack="}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
