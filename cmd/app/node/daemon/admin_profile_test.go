package daemon

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// serveNode returns the URL of an admin server with a node's settings.
func serveNode(t *testing.T, node config.Node) string {
	a, err := OpenAdminAccess(node, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	url := serve(t, Admin{Access: a})
	if a.TLS != nil {
		return strings.Replace(url, "http", "https", 1)
	}
	return url
}

func TestProfilesNeedASuperUser(t *testing.T) {
	ca := pkitest.New(t)
	files := ca.Write(t.TempDir(), ca.Issue(pki.Broker(1, "127.0.0.1")))
	withTLS := config.AdminAccess{Token: "right", TLS: &tlsfiles.Config{
		Key: tlsfiles.Source{File: files.Key}, Chain: tlsfiles.Source{File: files.Cert},
		Trust: tlsfiles.Source{File: files.CA}, ClientAuth: tls.VerifyClientCertIfGiven,
	}}
	start := func(node config.Node) string { return serveNode(t, node) }
	admins := access.Settings{SuperUsers: []string{"User:CN=admin"}}
	open, byToken := start(config.Node{}), start(config.Node{AdminAccess: config.AdminAccess{Token: "right"}})
	withACLs, withAdmins := start(config.Node{Access: access.Settings{Enabled: true}}), start(config.Node{Access: admins})
	secure := start(config.Node{Access: admins, AdminAccess: withTLS})
	const heap = profilePath + "heap"
	for i, c := range []struct {
		url, token, user string
		want             int
	}{
		{url: open + heap, want: 200},
		{url: open + profilePath, want: 200},
		{url: open + profilePath + "cmdline", want: 404},
		{url: open + profilePath + "trace", want: 404},
		{url: open + profilePath + "profile?seconds=100000", want: 400},
		{url: byToken + heap, want: 401},
		{url: byToken + heap, token: "right", want: 200},
		{url: withAdmins + heap, want: 403},
		{url: withACLs + heap, want: 403},
		{url: withACLs + "/livez/.." + heap, want: 403},
		{url: withACLs + "/debug/%70prof/heap", want: 403},
		{url: secure + heap, want: 401},
		{url: secure + heap, token: "right", want: 403},
		{url: secure + "/metrics", user: "prometheus", want: 200},
		{url: secure + heap, user: "prometheus", want: 403},
		{url: secure + heap, user: "admin", want: 200},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer "+c.token)
		var pair *pki.KeyPair
		if c.user != "" {
			pair = ca.Issue(pki.Client(c.user))
		}
		response, err := (&http.Client{
			Transport: &http.Transport{TLSClientConfig: ca.ClientConfig(pair), DisableKeepAlives: true},
		}).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		if response.Body.Close(); response.StatusCode != c.want {
			t.Errorf("case %d, %s: got %d, want %d", i, c.url, response.StatusCode, c.want)
		}
	}
}

func TestAnOpenPortBeyondLoopbackServesNoProfiles(t *testing.T) {
	exposed := httptest.NewRecorder()
	AdminAccess{}.guard(&net.TCPAddr{IP: net.IPv4zero}, Admin{}.Handler()).ServeHTTP(exposed,
		httptest.NewRequest(http.MethodGet, profilePath+"heap", nil))
	if exposed.Code != http.StatusForbidden {
		t.Errorf("got %d, want 403", exposed.Code)
	}
}
