package security

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness"
)

// visitor is a browser without JavaScript.
type visitor struct {
	t    *testing.T
	base string
	http *http.Client
}

func newVisitor(t *testing.T, c *harness.Cluster, base string) *visitor {
	jar, _ := cookiejar.New(nil) // it fails only with options
	transport := &http.Transport{TLSClientConfig: c.AdminTLS().ClientConfig("127.0.0.1")}
	t.Cleanup(transport.CloseIdleConnections)
	return &visitor{t, base, &http.Client{Jar: jar, Transport: transport, Timeout: patience}}
}

func (v *visitor) read(resp *http.Response, err error) (status int, body string) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		v.t.Fatal(err)
	}
	return resp.StatusCode, string(data)
}

func (v *visitor) get(path, accept string) (status int, body string) {
	v.t.Helper()
	req, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, v.base+path, nil)
	if err != nil {
		v.t.Fatal(err)
	}
	req.Header.Set("Accept", accept)
	return v.read(v.http.Do(req))
}

// await waits until a page has all texts.
func (v *visitor) await(path string, texts ...string) (page string) {
	v.t.Helper()
	harness.Eventually(v.t, patience, "the page is complete", func() error {
		_, page = v.get(path, "text/html")
		if i := slices.IndexFunc(texts, func(text string) bool { return !strings.Contains(page, text) }); i >= 0 {
			return fmt.Errorf("%s lacks %q:\n%s", path, texts[i], page)
		}
		return nil
	})
	return page
}

func (v *visitor) logIn(name, password string, want int) (page string) {
	v.t.Helper()
	status, page := v.read(v.http.PostForm(v.base+"/login",
		url.Values{"name": {name}, "password": {password}, "next": {"/access"}}))
	if status != want {
		v.t.Fatalf("login of %s: got %d, want %d:\n%s", name, status, want, page)
	}
	return page
}

var linkPattern = regexp.MustCompile(`href="(/[^"#]*)`)

// crawl returns the HTML and the JSON of every page that links lead to, in the present and at one moment of the past.
func (v *visitor) crawl(start ...string) map[string]string {
	v.t.Helper()
	pages, seen := map[string]string{}, map[string]bool{}
	for queue := start; len(queue) > 0; queue = queue[1:] {
		path, query, _ := strings.Cut(queue[0], "?")
		kind := fmt.Sprint(path, strings.Contains(query, "at="))
		if seen[kind] || strings.HasPrefix(path, "/assets/") {
			continue
		}
		seen[kind] = true
		status, twin := v.get(queue[0], "application/json")
		_, page := v.get(queue[0], "text/html")
		if strings.HasPrefix(page, "<!doctype") && !json.Valid([]byte(twin)) || status == http.StatusInternalServerError {
			v.t.Errorf("the JSON of %s: %d %s", queue[0], status, twin)
		}
		pages[queue[0]] = page + twin
		for _, link := range linkPattern.FindAllStringSubmatch(page, -1) {
			queue = append(queue, html.UnescapeString(link[1]))
		}
	}
	return pages
}

// secretsOf returns all that no page may contain, by name.
func secretsOf(t *testing.T, c *harness.Cluster, hmac []byte) map[string]string {
	t.Helper()
	credentials, err := config.LoadClient(c.Secrets().CertificateConfig())
	must(t, err)
	cluster := inspect.New(inspect.Config{Controllers: c.Controllers(), Credentials: *credentials, Timeout: patience})
	defer cluster.Close()
	img, err := cluster.FullImageAt(t.Context(), "")
	must(t, err)
	admin, err := c.Secrets().Password()
	must(t, err)
	secrets := map[string]string{
		"a password": appPassword, "admin's password": admin, "the token key": "for-tests",
		"the HMAC": string(hmac), "a private key": "PRIVATE KEY",
	}
	all := slices.Collect(img.Value.ScramCredentials())
	for i, s := range all { // the salt of a token is its id
		secrets[fmt.Sprint("salt ", i)] = string(s.Salt)
	}
	for token := range img.Value.Tokens() {
		all = append(all, token.Credentials...)
	}
	for i, s := range all {
		secrets[fmt.Sprint("stored key ", i)], secrets[fmt.Sprint("server key ",
			i)] = string(s.StoredKey), string(s.ServerKey)
	}
	return secrets
}

// secretsIn returns the names of the secrets that a page has in a common encoding.
func secretsIn(page string, secrets map[string]string) (names []string) {
	page = html.UnescapeString(page)
	for name, s := range secrets {
		forms := []string{
			s, hex.EncodeToString([]byte(s)), base64.RawStdEncoding.EncodeToString([]byte(s)),
			base64.RawURLEncoding.EncodeToString([]byte(s)),
		}
		if slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(page, form) }) {
			names = append(names, name)
		}
	}
	return names
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startConsole starts a console with TLS, whose principal has only the ACLs of docs/operate/security.md. It gives
// the same ACLs to the viewers.
func startConsole(t *testing.T, c *harness.Cluster, viewers ...string) (p *harness.Process, address string) {
	t.Helper()
	grant, _, _ := strings.Cut(harness.InChapter(t, "../../../docs/operate/security.md", "The console")[0].Text, "\n")
	for _, name := range append(viewers, "CN=console") {
		skiff(t, c, strings.Fields(strings.NewReplacer("CN=console", name, "'", "").Replace(grant))[1:]...)
	}
	c.AwaitAgreement(patience)
	own, server := c.CA().Write(t.TempDir(), c.CA().Issue(pki.Client("console"))), c.CA().Write(t.TempDir(),
		c.CA().Issue(pki.Broker(99, "127.0.0.1")))
	file := saveLines(t, filepath.Join(t.TempDir(), "console.properties"),
		"security.protocol=SSL", "tls.cert.file="+own.Cert, "tls.key.file="+own.Key, "tls.ca.file="+own.CA)
	p = harness.StartProcess(t, exec.Command(harness.Binary(t),
		"console", "--controllers", c.Controllers()[0], "--command-config", file, "--timeout", "50s",
		"--listen", "127.0.0.1:0", "--auth-sasl", "SCRAM-SHA-512", "--tls-cert", server.Cert, "--tls-key", server.Key),
		filepath.Join(t.TempDir(), "console.log"))
	return p, regexp.MustCompile(`https://\S+`).FindString(p.AwaitLine(t, "https://"))
}

const confidentialRecord = "a confidential record"

// plantSecrets creates users, a record, a group, a quota and a token. Only the user reader may read all of them.
func plantSecrets(t *testing.T, c *harness.Cluster) (secrets map[string]string, tokenID string) {
	t.Helper()
	for _, user := range []string{"reader", "viewer", "stranger"} {
		setPassword(t, c, user)
	}
	expectOutput(t, c, "topic create orders --partitions 1")
	_, err := c.SkiffWithInput(confidentialRecord+"\n", "topic", "produce", "orders", "--timeout", "50s")
	must(t, err)
	expectOutput(t, c, "group reset billing orders --to-earliest --create")
	expectOutput(t, c, "quota set user reader consumer_byte_rate=1048576")
	expectOutput(t, c,
		"acl add --allow-principal User:reader --allow-principal User:stranger --operation read --topic orders")
	expectOutput(t, c, "acl add --allow-principal User:reader --operation describe-configs --cluster")
	created := skiff(t, c, "token", "create", "--owner", "User:reader", "-o", "json")
	var token struct {
		ID   string
		HMAC []byte
	}
	must(t, json.Unmarshal([]byte(created), &token))
	secrets = secretsOf(t, c, token.HMAC)
	if found := secretsIn(created, secrets); !slices.Equal(found, []string{"the HMAC"}) {
		t.Fatalf("the check finds %q in the output of `skiff token create`", found)
	}
	return secrets, token.ID
}

func TestConsoleNeedsOnlyDescribeAndShowsNoSecret(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	secrets, tokenID := plantSecrets(t, c)
	console, address := startConsole(t, c, "reader", "viewer")

	stranger := newVisitor(t, c, address)
	stranger.logIn("reader", "wrong", http.StatusUnauthorized)
	if page := stranger.logIn("stranger", appPassword, http.StatusForbidden) + stranger.await("/topics/orders",
		`action="/login"`); strings.Contains(page, "billing") || strings.Contains(page, "<nav") {
		t.Errorf("the login page shows the cluster:\n%s", page)
	}

	reader := newVisitor(t, c, address)
	reader.logIn("reader", appPassword, http.StatusOK)
	reader.await("/access", "Security is on.", tokenID, "1.0 MiB/s",
		"SCRAM-SHA-256", "<bdi>User:CN=admin</bdi>", "quorum node 101")
	recordPages := []string{"/topics/orders/records", "/topics/orders/records/0/0", "/topics/orders/records/0/0/value"}
	for _, path := range recordPages {
		reader.await(path, confidentialRecord)
	}
	reader.await("/groups/billing", "orders")
	checkTwinIsTheReview(t, c, reader)
	pages := reader.crawl("/", "/brokers/1", "/topics/orders/0",
		"/quorum", "/transactions", "/changes", "/search?q=orders")
	if len(pages) < 20 {
		t.Errorf("the links lead only to %q", slices.Sorted(maps.Keys(pages)))
	}
	for path, page := range pages {
		if found := secretsIn(page, secrets); found != nil {
			t.Errorf("%s shows %q", path, found)
		}
	}

	// The reader has filled the caches.
	viewer := newVisitor(t, c, address)
	viewer.logIn("viewer", appPassword, http.StatusOK)
	if page := viewer.await("/access", "needs DescribeConfigs on the cluster",
		"No tokens."); strings.Contains(page, "MiB/s") {
		t.Errorf("a user without DescribeConfigs sees the quota:\n%s", page)
	}
	viewer.await(recordPages[0], "may not read the records")
	for path, page := range viewer.crawl(recordPages...) {
		if found := secretsIn(page, map[string]string{"the record": confidentialRecord}); found != nil {
			t.Errorf("%s shows the record to a user without Read", path)
		}
	}

	code := console.Stop(t, syscall.SIGTERM)
	if code != 0 || secretsIn(console.Output(), secrets) != nil || console.Line("login: user=viewer") == "" {
		t.Errorf("exit code %d, log:\n%s", code, console.Output())
	}
	checkOnlyTheViewerWasDenied(t, c)
}

func checkTwinIsTheReview(t *testing.T, c *harness.Cluster, v *visitor) {
	t.Helper()
	var want []inspect.Grant
	var got struct{ Grants []inspect.Grant }
	_, twin := v.get("/access", "application/json")
	must(t, json.Unmarshal([]byte(twin), &got))
	must(t, json.Unmarshal([]byte(skiff(t, c, "security", "review", "-o", "json")), &want))
	if len(want) == 0 || !slices.Equal(got.Grants, want) {
		t.Errorf("the page has\n%v\nand `skiff security review` has\n%v", got.Grants, want)
	}
}

// checkOnlyTheViewerWasDenied searches the audit logs. The viewer's denials show that the search works.
func checkOnlyTheViewerWasDenied(t *testing.T, c *harness.Cluster) {
	t.Helper()
	denials := ""
	for _, n := range c.Nodes() {
		log, err := os.ReadFile(n.Log)
		must(t, err)
		denials += strings.Join(regexp.MustCompile(`.*denied.*\n`).FindAllString(string(log), -1), "")
	}
	// The documented ACLs lack Read, which only the lag in seconds needs.
	denials = regexp.MustCompile(`.*CN=console.*request=Fetch.*\n`).ReplaceAllString(denials, "")
	if strings.Contains(denials, "CN=console") || !strings.Contains(denials, "User:viewer") {
		t.Errorf("want denials of the viewer, and none of the console:\n%s", denials)
	}
}

// Every user of the machine reaches the port, and the console has the super user's certificate.
func TestConsoleOfUpSecureNeedsALogin(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Secure: true, Console: true, Controllers: 1, Brokers: 1})
	password, err := c.Secrets().Password()
	must(t, err)
	v := newVisitor(t, c, c.Console())
	v.await("/access", `action="/login"`)
	v.logIn(pki.Admin, password, http.StatusOK)
	v.await("/access", "Security is on.")
	v.read(v.http.PostForm(v.base+"/logout", nil))
	v.await("/access", `action="/login"`)
	hint := "log in as admin, with the password in " + filepath.Join(c.Dir(), "admin.password")
	if !strings.Contains(c.Output(), hint) {
		t.Errorf("the output lacks %q:\n%s", hint, c.Output())
	}
}
