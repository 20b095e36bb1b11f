package login

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// sessionLifetime covers a working day.
	sessionLifetime = 12 * time.Hour
	// sessionIdleMax ends a session without requests. An open page refreshes itself, so it keeps its session.
	sessionIdleMax = time.Hour
	// recheckInterval is how long a removed user or right can stay in use.
	recheckInterval = time.Minute
	// uncheckedMax is how long a session lasts while its user cannot be checked. An outage is when the console is needed
	// most, but it must not keep a removed user logged in for hours.
	uncheckedMax = 15 * time.Minute
	// Each session can have connections to all brokers. One user cannot push out the sessions of the others.
	sessionsMax, sessionsPerUserMax = 256, 16
)

// The reasons for which a session ends, besides a failed check.
var (
	errLoggedOut = errors.New("logout")
	errExpired   = errors.New("expired")
	errIdle      = errors.New("idle")
	errEvicted   = errors.New("too many sessions")
	errClosed    = errors.New("the console stops")
)

// session is a login of a user.
type session struct {
	account
	// token is the value of the cookie.
	token string
	// end ends the session. After that, ended returns the reason, and the functions that were passed to onEnd run.
	end   context.CancelCauseFunc
	ended func() error
	onEnd func(func()) (stop func() bool)
	// used is the time of the last request, in Unix nanoseconds.
	used atomic.Int64
}

// sessions holds the open sessions, only in memory.
type sessions struct {
	logger hclog.Logger
	// key makes the tokens of basic authentication useless for guessing passwords.
	key      []byte
	watchers sync.WaitGroup

	mu sync.Mutex // guards the following
	// byToken is keyed by a hash, so that the time of a lookup reveals nothing about a token.
	byToken map[[sha256.Size]byte]*session
	closed  bool
}

func newSessions(logger hclog.Logger) *sessions {
	return &sessions{logger: logger, key: []byte(rand.Text()), byToken: map[[sha256.Size]byte]*session{}}
}

// tokenFor returns a new token, or for basic authentication one that depends only on the name and the password.
func (all *sessions) tokenFor(a attempt) string {
	if !a.basic {
		return rand.Text()
	}
	mac := hmac.New(sha256.New, all.key)
	fmt.Fprint(mac, a.name, "\x00", a.password)
	return hex.EncodeToString(mac.Sum(nil))
}

// find returns the session of a token and marks it as used. It returns nil if there is no such session.
func (all *sessions) find(token string) *session {
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.byToken[sha256.Sum256([]byte(token))]
	if s == nil || s.ended() != nil {
		return nil
	}
	s.used.Store(time.Now().UnixNano())
	return s
}

// open starts a session, which owns the account's cluster. If a parallel request was faster, it returns that session.
func (all *sessions) open(token string, a account) *session {
	ctx, end := context.WithCancelCause(context.Background())
	s := &session{
		account: a, token: token, end: end,
		ended: func() error { return context.Cause(ctx) }, onEnd: func(f func()) func() bool { return context.AfterFunc(ctx, f) },
	}
	s.used.Store(time.Now().UnixNano())
	id := sha256.Sum256([]byte(token))
	all.mu.Lock()
	defer all.mu.Unlock()
	// A cluster connects on first use, so one that is dropped here needs no Close.
	if other := all.byToken[id]; other != nil && other.ended() == nil {
		end(nil)
		return other
	}
	if all.closed {
		end(errClosed)
		return s
	}
	all.makeRoom(a.Name)
	all.byToken[id] = s
	all.watchers.Go(func() {
		end(s.watch(ctx))
		all.logger.Info("session ended", "user", s.Name, "reason", s.ended())
		s.Cluster.Close()
	})
	return s
}

// makeRoom drops the sessions that have ended. At a limit, it ends the one that was unused for the longest time.
func (all *sessions) makeRoom(name string) {
	var oldest, oldestOwn *session
	own := 0
	for id, s := range all.byToken {
		if s.ended() != nil {
			delete(all.byToken, id)
			continue
		}
		if oldest = older(oldest, s); s.Name == name {
			own, oldestOwn = own+1, older(oldestOwn, s)
		}
	}
	if own >= sessionsPerUserMax {
		oldestOwn.end(errEvicted)
	} else if len(all.byToken) >= sessionsMax {
		oldest.end(errEvicted)
	}
}

func older(a, b *session) *session {
	if a != nil && a.used.Load() <= b.used.Load() {
		return a
	}
	return b
}

func (all *sessions) close() {
	all.mu.Lock()
	all.closed = true
	for _, s := range all.byToken {
		s.end(errClosed)
	}
	all.mu.Unlock()
	all.watchers.Wait()
}

// watch returns why the session must end.
func (s *session) watch(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, sessionLifetime, errExpired)
	defer cancel()
	checked := time.Now()
	for sleep.For(ctx, recheckInterval) {
		if time.Since(time.Unix(0, s.used.Load())) >= sessionIdleMax {
			return errIdle
		}
		checkCtx, cancel := context.WithTimeout(ctx, checkTimeout)
		err := s.recheck(checkCtx)
		cancel()
		switch {
		case err == nil:
			checked = time.Now()
		case errors.Is(err, inspect.ErrWrongPassword),
			errors.Is(err, inspect.ErrMayNotDescribe), time.Since(checked) >= uncheckedMax:
			return err
		}
	}
	return context.Cause(ctx)
}
