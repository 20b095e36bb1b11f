package daemon

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/pprof"
	"slices"
	"strconv"
)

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

// authorizeProfile checks that a client which may read the metrics is also a super user. A profile slows the process down
// and shows its internals, so admin.token and Describe on the cluster are not enough.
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
