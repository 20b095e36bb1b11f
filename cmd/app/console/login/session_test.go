package login

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/inspect"
)

// stream opens /events, and returns a function that reports whether it is still open.
func (f *fixture) stream(header string) (isOpen func() bool) {
	var ended atomic.Bool
	go func() {
		f.send("GET /events", header)
		ended.Store(true)
	}()
	synctest.Wait()
	if ended.Load() {
		f.t.Fatal("the stream did not open")
	}
	return func() bool {
		synctest.Wait()
		return !ended.Load()
	}
}

func TestSessionsEndWithTheirStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Config{Users: Users{Password: adminPassword}})
		leaving, idle, busy := f.mustLogIn(Admin, adminPassword), f.mustLogIn(Admin,
			adminPassword), f.mustLogIn(Admin, adminPassword)
		leavingOpen, busyOpen := f.stream(leaving), f.stream(busy)
		f.expect(303, "Max-Age=0", "POST /logout", leaving)
		f.expect(401, "log in", "GET /", leaving)
		if leavingOpen() || !busyOpen() {
			t.Fatal("a logout must end its own stream, and no other")
		}
		for range 23 {
			time.Sleep(30 * time.Minute)
			f.expect(200, "page", "GET /", busy)
		}
		f.expect(401, "log in", "GET /", idle)
		time.Sleep(30 * time.Minute)
		if busyOpen() {
			t.Error("the stream has outlived its session")
		}
		f.expect(401, "log in", "GET /", busy)
	})
}

func TestSessionsAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all := newSessions(hclog.NewNullLogger())
		defer all.close()
		open := func(name string, n int) *session {
			time.Sleep(time.Millisecond)
			return all.open(fmt.Sprint(name, "/", n), account{User: User{name, inspect.New(inspect.Config{})}})
		}
		ann, first := open("ann", 0), open("mallory", 0)
		for i := range 2 * sessionsMax {
			open("mallory", i+1)
		}
		if ann.ended() != nil || first.ended() == nil || len(all.byToken) > sessionsPerUserMax+2 {
			t.Errorf("after many logins of one user: ann %v, the first %v, %d sessions",
				ann.ended(), first.ended(), len(all.byToken))
		}
		for i := range 2 * sessionsMax {
			open(fmt.Sprint("user", i), 0)
		}
		if ann.ended() == nil || len(all.byToken) > sessionsMax+1 {
			t.Errorf("after the logins of many users: ann %v, %d sessions", ann.ended(), len(all.byToken))
		}
	})
}

func TestFailedLoginsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Config{Users: Users{Password: adminPassword}})
		right, session := "Basic: admin:"+adminPassword, f.mustLogIn(Admin, adminPassword)
		guess := func(n int, from func(int) string) (checked int) {
			before := strings.Count(f.logged(), "login failed")
			var all sync.WaitGroup
			for i := range n {
				all.Go(func() { f.send("GET /", fmt.Sprint("Basic: admin:guess", i), "From: "+from(i)) })
			}
			all.Wait()
			return strings.Count(f.logged(), "login failed") - before
		}
		for range 100 { // successes are free
			f.expect(200, "page", "GET /", right, "From: [2001:db8::1]")
			f.send("POST /logout", f.mustLogIn(Admin, adminPassword))
		}
		if checked := guess(100, func(i int) string { return fmt.Sprintf("[2001:db8::%x]", i) }); checked != perAddress.burst {
			t.Errorf("%d parallel guesses from one network were checked", checked)
		}
		f.expect(429, "Retry-After:[7]", "GET /", right, "From: [2001:db8::1]")
		f.expect(429, "try again in 7 s", "POST /login", form(Admin, adminPassword), "From: [2001:db8::1]")
		f.expect(200, "page", "GET /", session, "From: [2001:db8::1]")
		// Of three addresses, at least one shares no bucket with the blocked one.
		if f.send("GET /", right, "From: 10.0.0.1").Code != 200 &&
			f.send("GET /", right, "From: 10.0.0.2").Code != 200 && f.send("GET /", right, "From: 10.0.0.3").Code != 200 {
			t.Error("one address has locked the user out")
		}
		time.Sleep(perAddress.interval)
		f.expect(200, "page", "GET /", right, "From: [2001:db8::1]")

		time.Sleep(time.Minute)
		if checked := guess(200, func(i int) string { return fmt.Sprint("10.0.1.", i) }); checked != perName.burst {
			t.Errorf("%d guesses from many addresses were checked", checked)
		}
	})
}
