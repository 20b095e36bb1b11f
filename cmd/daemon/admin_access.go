package daemon

import (
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/security/tlsfiles"
)

// AdminAccess is a [config.AdminAccess] with its certificates loaded. The zero value admits every client.
type AdminAccess struct {
	TLS   *tlsfiles.Store
	Token fsm.Secret
}

// OpenAdminAccess loads the admin server's certificates, if it has any. The error is a [*config.ExitError].
func OpenAdminAccess(settings config.AdminAccess, logger hclog.Logger) (access AdminAccess, err error) {
	access.Token = settings.Token
	if settings.TLS != nil {
		access.TLS, err = OpenTLS(*settings.TLS, logger)
	}
	return access, err
}

// guard protects every path except the health checks, which orchestrators call without credentials.
func (a AdminAccess) guard(bound net.Addr, next http.Handler) http.Handler {
	tcp, ok := bound.(*net.TCPAddr)
	onLoopback, open := ok && tcp.IP.IsLoopback(), a == AdminAccess{}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/livez" || path == "/readyz" || path == "/readyz/in-sync" || path == "/healthz":
		case open && onLoopback && !isLocalName(r.Host):
			// A web page could otherwise read the response, by pointing its own DNS name at 127.0.0.1.
			http.Error(w, "the Host header must be localhost or an IP address", http.StatusForbidden)
			return
		case !open && !a.authenticated(r):
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "this page needs a client certificate (admin.tls) or a bearer token (admin.token)", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (a AdminAccess) authenticated(r *http.Request) bool {
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		return true
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	got, want := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(a.Token)) // hashes hide the token's length
	return a.Token != "" && strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(got[:], want[:]) == 1
}

// isLocalName reports whether a Host header is independent of DNS. It is empty in HTTP/1.0, which browsers do not use.
func isLocalName(header string) bool {
	host := (&url.URL{Host: header}).Hostname()
	return host == "" || strings.EqualFold(host, "localhost") || net.ParseIP(host) != nil
}
