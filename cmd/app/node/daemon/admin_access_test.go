package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/pki/pkitest"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// padded adds size bytes to a certificate.
func padded(size int) func(*x509.Certificate) {
	return func(c *x509.Certificate) {
		c.ExtraExtensions = []pkix.Extension{{Id: []int{1, 2, 3}, Value: make([]byte, size)}}
	}
}

func TestAdminPagesNeedCredentialsAndHealthChecksDoNot(t *testing.T) {
	ca := pkitest.New(t)
	files := ca.Write(t.TempDir(), ca.Issue(pki.Broker(1, "127.0.0.1")))
	store, err := OpenTLS(tlsfiles.Config{
		Key: tlsfiles.Source{File: files.Key}, Chain: tlsfiles.Source{File: files.Cert},
		Trust: tlsfiles.Source{File: files.CA}, ClientAuth: tls.VerifyClientCertIfGiven,
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	open, byToken := serve(t, Admin{}), serve(t, Admin{Access: AdminAccess{Token: "right"}})
	byTLS := strings.Replace(serve(t, Admin{Access: AdminAccess{TLS: store}}), "http", "https", 1)
	for i, c := range []struct {
		url, host, token string
		pair             *pki.KeyPair
		want             int // 0 for a failed handshake
	}{
		{url: open + "/status", host: "localhost:1", want: 200},
		{url: open + "/status", host: "[::1]:1", want: 200},
		{url: open + "/status", host: "rebound.example", want: 403},
		{url: byToken + "/livez", want: 200},
		{url: byToken + "/status", want: 401},
		{url: byToken + "/livez/../metrics", token: "wrong", want: 401},
		{url: byToken + "/metrics", token: "right", want: 200},
		{url: byTLS + "/readyz", want: 200},
		{url: byTLS + "/metrics", want: 401},
		{url: byTLS + "/metrics", pair: ca.Issue(pki.Client("prometheus")), want: 200},
		{url: byTLS + "/metrics", pair: ca.Issue(pki.Client("prometheus"), pkitest.Expired)},
		{url: byTLS + "/metrics", pair: ca.Issue(pki.Client("prometheus"), padded(32<<10)), want: 200},
		{url: byTLS + "/metrics", pair: ca.Issue(pki.Client("prometheus"), padded(80<<10))},
		{url: byTLS + "/metrics", pair: pkitest.New(t).Issue(pki.Client("prometheus"))},
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Host = c.host
		request.Header.Set("Authorization", "Bearer "+c.token)
		got := 0
		response, err := (&http.Transport{TLSClientConfig: ca.ClientConfig(c.pair), DisableKeepAlives: true}).RoundTrip(request)
		if err == nil {
			got, err = response.StatusCode, response.Body.Close()
		}
		if got != c.want {
			t.Errorf("case %d, %s: got %d (%v), want %d", i, c.url, got, err, c.want)
		}
	}
}

func TestConfigIsNotServedToOtherMachinesWithoutCredentials(t *testing.T) {
	for ip, want := range map[string]int{"127.0.0.1": http.StatusOK, "0.0.0.0": http.StatusForbidden} {
		response := httptest.NewRecorder()
		guarded := AdminAccess{}.guard(&net.TCPAddr{IP: net.ParseIP(ip)}, Admin{}.Handler())
		if guarded.ServeHTTP(response,
			httptest.NewRequest(http.MethodGet, "http://localhost/config", nil)); response.Code != want {
			t.Errorf("a listener on %s responds with %d, want %d", ip, response.Code, want)
		}
	}
}
