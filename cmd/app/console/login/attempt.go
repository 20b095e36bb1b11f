package login

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/skiffmq/skiff/cmd/app/inspect"
)

const (
	// checkTimeout bounds one check of a user, with the wait for its turn.
	checkTimeout = 10 * time.Second
	// wordBytesMax bounds a name and a password.
	wordBytesMax = 1024
)

// attempt is a name and a password that a client has sent.
type attempt struct {
	name, password string
	// basic is set for HTTP basic authentication, which repeats the password with every request.
	basic bool
}

// wellFormed also keeps the separators of SASL PLAIN and line breaks away from brokers and from the log.
func (a attempt) wellFormed() bool {
	ok := func(s string) bool {
		return s != "" && len(s) <= wordBytesMax && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
	}
	return ok(a.name) && ok(a.password)
}

// refusal is the response to a failed attempt. It tells a client without a valid password nothing about the cluster.
type refusal struct {
	status int
	text   string
	// retryAfter is in seconds, or 0.
	retryAfter int
}

func (f *refusal) setHeaders(w http.ResponseWriter) {
	if f.retryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(f.retryAfter))
	}
}

func refusalOf(err error) *refusal {
	switch {
	case errors.Is(err, inspect.ErrWrongPassword):
		return &refusal{status: http.StatusUnauthorized, text: inspect.ErrWrongPassword.Error()}
	case errors.Is(err, inspect.ErrMayNotDescribe):
		return &refusal{status: http.StatusForbidden, text: err.Error()}
	}
	return &refusal{status: http.StatusServiceUnavailable, text: "the password cannot be checked now; the console's log has the cause"}
}

// logIn checks an attempt and returns its session. The requests with the same basic authentication share one.
func (g *Gate) logIn(r *http.Request, a attempt) (*session, *refusal) {
	if !a.wellFormed() {
		return nil, refusalOf(inspect.ErrWrongPassword)
	}
	token, address := g.sessions.tokenFor(a), addressOf(r)
	s := g.sessions.find(token)
	// The limit also applies to a known password. A blocked client could otherwise go on guessing those of open sessions.
	if wait := g.attempts.admit(time.Now(), address, a.name, s == nil); wait > 0 {
		g.limited.Warn("too many failed logins", "user", a.name, "address", r.RemoteAddr)
		seconds := int(wait/time.Second) + 1
		return nil, &refusal{http.StatusTooManyRequests, fmt.Sprintf("too many logins have failed; try again in %d s", seconds), seconds}
	}
	if s != nil {
		return s, nil
	}
	found, err := g.verify(r.Context(), a)
	if err != nil {
		g.cfg.Logger.Warn("login failed", "user", a.name, "address", r.RemoteAddr, "error", err)
		return nil, refusalOf(err)
	}
	g.attempts.forgive(address, a.name)
	g.cfg.Logger.Info("login", "user", a.name, "address", r.RemoteAddr, "method", found.method, "basic", a.basic)
	return g.sessions.open(token, found), nil
}

func (g *Gate) verify(ctx context.Context, a attempt) (account, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	select {
	case g.checking <- struct{}{}:
		defer func() { <-g.checking }()
		return g.cfg.Users.verify(ctx, g.cfg.Cluster, a)
	case <-ctx.Done():
		return account{}, fmt.Errorf("wait for the checks of other logins: %w", ctx.Err())
	}
}

// allowance is a token bucket: burst failures at once, and then one for each interval.
type allowance struct {
	burst    int
	interval time.Duration
}

// A name has the larger allowance, so that a single address cannot lock a user out.
var (
	perAddress = allowance{burst: 10, interval: 6 * time.Second}
	perName    = allowance{burst: 20, interval: 2 * time.Second}
)

// buckets is the size of a hash table without keys. Clients can neither grow it nor push their own entry out of it.
// Two keys that collide share an allowance.
const buckets = 1 << 12

// attempts limits failed logins. An attempt counts as failed from its start, so parallel attempts gain nothing.
type attempts struct {
	seed maphash.Seed

	mu sync.Mutex // guards the following
	// Each entry is the time at which all failures of its bucket are forgotten.
	addresses, names [buckets]time.Time
}

func newAttempts() *attempts { return &attempts{seed: maphash.MakeSeed()} }

// entries returns the buckets of an attempt. One IPv6 client usually has a whole /64.
func (l *attempts) entries(address netip.Addr, name string) (ofAddress, ofName *time.Time) {
	if address.Is6() {
		address = netip.PrefixFrom(address, 64).Masked().Addr()
	}
	return &l.addresses[maphash.Comparable(l.seed, address.As16())%buckets], &l.names[maphash.String(l.seed, name)%buckets]
}

// admit returns how long the client must wait, or 0. If it is 0 and count is set, the attempt counts as failed.
func (l *attempts) admit(now time.Time, address netip.Addr, name string, count bool) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	ofAddress, ofName := l.entries(address, name)
	wait := max(perAddress.wait(now, *ofAddress), perName.wait(now, *ofName))
	if wait == 0 && count {
		*ofAddress, *ofName = perAddress.add(now, *ofAddress), perName.add(now, *ofName)
	}
	return wait
}

// forgive takes back one attempt that has succeeded. Earlier failures stay, or a user could reset the limit at will.
func (l *attempts) forgive(address netip.Addr, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ofAddress, ofName := l.entries(address, name)
	*ofAddress, *ofName = ofAddress.Add(-perAddress.interval), ofName.Add(-perName.interval)
}

func (a allowance) add(now, forgotten time.Time) time.Time {
	if forgotten.Before(now) {
		forgotten = now
	}
	return forgotten.Add(a.interval)
}

func (a allowance) wait(now, forgotten time.Time) time.Duration {
	return max(0, a.add(now, forgotten).Sub(now)-time.Duration(a.burst)*a.interval)
}
