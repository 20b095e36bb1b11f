package daemon

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// AdminAccess is a [config.AdminAccess] with its certificates loaded. The zero value admits every client.
type AdminAccess struct {
	TLS   *tlsfiles.Store
	Token fsm.Secret
	// Image returns the metadata with the ACLs. If it is nil or returns nil, no ACL allows anything.
	Image func() *fsm.Image
	// checker is nil without an authorizer.
	checker    *access.Checker
	superUsers []string
}

// OpenAdminAccess loads the admin server's certificates, if it has any. The error is a [*exit.Error].
func OpenAdminAccess(node config.Node, logger hclog.Logger) (a AdminAccess, err error) {
	a.Token, a.superUsers = node.AdminAccess.Token, node.Access.SuperUsers
	if node.Access.Enabled {
		a.checker = access.NewChecker(node.Access, logger)
	}
	if settings := node.AdminAccess.TLS; settings != nil {
		a.TLS, err = OpenTLS(*settings, logger)
	}
	return a, err
}

// guard protects every path except the health checks, which orchestrators call without credentials.
func (a AdminAccess) guard(bound net.Addr, next http.Handler) http.Handler {
	tcp, ok := bound.(*net.TCPAddr)
	onLoopback, open := ok && tcp.IP.IsLoopback(), a.TLS == nil && a.Token == ""
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/livez" || path == "/readyz" || path == "/readyz/in-sync" || path == "/healthz":
		case open && onLoopback && !isLocalName(r.Host):
			// A web page could otherwise read the response, by pointing its own DNS name at 127.0.0.1.
			http.Error(w, "the Host header must be localhost or an IP address", http.StatusForbidden)
			return
		case open && !onLoopback && path == configPath:
			http.Error(w, "this page needs admin.tls, admin.token or an address on loopback in admin.listeners",
				http.StatusForbidden)
			return
		case open || a.hasToken(r):
		case r.TLS != nil && len(r.TLS.VerifiedChains) > 0:
			if err := a.authorize(r); err != nil {
				http.Error(w, err.Error(), http.StatusForbidden)
				return
			}
		default:
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "this page needs a client certificate (admin.tls) or a bearer token (admin.token)",
				http.StatusUnauthorized)
			return
		}
		if strings.HasPrefix(r.URL.Path, profilePath) {
			if err := a.authorizeProfile(r, onLoopback); err != nil {
				http.Error(w, err.Error(), http.StatusForbidden)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// authorize checks a client with a verified certificate. The pages show the names and the traffic of all topics, so
// with an authorizer they need Describe on the cluster. Nodes may read them, because they have all metadata anyway.
func (a AdminAccess) authorize(r *http.Request) error {
	peer, err := a.holder(r)
	cluster := a.TLS.NodePolicy().Cluster
	if err != nil || a.checker == nil ||
		slices.ContainsFunc(peer.Nodes, func(n principal.Node) bool { return n.Cluster == cluster }) {
		return err
	}
	var img *fsm.Image
	if a.Image != nil {
		img = a.Image()
	}
	address, _ := netip.ParseAddrPort(r.RemoteAddr) // zero on a test network
	rights := a.checker.RightsAt(img,
		authorizer.Client{Principal: peer.Principal.String(), Address: address.Addr().Unmap()}, "AdminPage")
	operation, flag := authorizer.Describe, "describe"
	if r.URL.Path == configPath {
		operation, flag = authorizer.DescribeConfigs, "describe-configs"
	}
	if !rights.Authorize(operation, authorizer.Cluster()) {
		return fmt.Errorf("this page needs %s on the cluster; grant it with `skiff acl add --allow-principal '%s' --operation %s --cluster`", operation, peer.Principal, flag)
	}
	return nil
}

// holder returns the holder of the client's verified certificate, and an error if it is denied.
func (a AdminAccess) holder(r *http.Request) (principal.Peer, error) {
	peer, err := a.TLS.Holder(r.TLS.VerifiedChains[0][0])
	if err == nil {
		err = a.TLS.CheckDenied(peer)
	}
	return peer, err
}

func (a AdminAccess) hasToken(r *http.Request) bool {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	got, want := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(a.Token)) // hashes hide the token's length
	return a.Token != "" && strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(got[:], want[:]) == 1
}

// isLocalName reports whether a Host header is independent of DNS. It is empty in HTTP/1.0, which browsers do not use.
func isLocalName(header string) bool {
	host := (&url.URL{Host: header}).Hostname()
	return host == "" || strings.EqualFold(host, "localhost") || net.ParseIP(host) != nil
}

const (
	// profilePath is the prefix of the profiles of the Go runtime.
	profilePath = "/debug/pprof/"
	// profileSecondsMax bounds the time for which a request measures.
	profileSecondsMax = 120
)

// serveProfile serves the profiles of net/http/pprof. It omits cmdline, which can contain secrets, and trace, which has
// no size limit.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	if text := r.FormValue("seconds"); text != "" {
		if n, err := strconv.Atoi(text); err != nil || n < 1 || n > profileSecondsMax {
			http.Error(w, fmt.Sprintf("invalid seconds %.20q, expected 1 to %d", text, profileSecondsMax), http.StatusBadRequest)
			return
		}
	}
	if r.URL.Path == profilePath+"profile" {
		pprof.Profile(w, r)
		return
	}
	pprof.Index(w, r)
}

// authorizeProfile checks that a client which may read the metrics is also a super user. A profile slows the process
// down and shows its internals, so admin.token and Describe on the cluster are not enough.
//
// Without an authorizer and super users, every client has all rights. A listener on loopback then needs no certificate.
func (a AdminAccess) authorizeProfile(r *http.Request, onLoopback bool) error {
	if a.checker == nil && len(a.superUsers) == 0 && onLoopback {
		return nil
	}
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return errors.New("profiles need admin.tls=true and the certificate of a principal in super.users; " +
			"without an authorizer and super.users, an address on loopback in admin.listeners is enough")
	}
	peer, err := a.holder(r)
	if err == nil && !slices.Contains(a.superUsers, peer.Principal.String()) {
		err = fmt.Errorf("profiles need a super user, and %s is not in super.users", peer.Principal)
	}
	return err
}
