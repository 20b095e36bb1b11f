package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// runCache returns a function that makes requests with a shared cache.
func runCache(t *testing.T) func(address string) *request {
	c, done := &Console{cache: newCache(time.Hour)}, make(chan struct{})
	ctx := t.Context()
	go func() {
		c.cache.run(ctx)
		close(done)
	}()
	t.Cleanup(func() { <-done })
	return func(address string) *request { return c.newRequest(httptest.NewRequest(http.MethodGet, address, nil)) }
}

func TestRequestsShareALoadAndDoNotWaitForASlowOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		newRequest := runCache(t)
		var loads atomic.Int32
		read := func(r *request) part[int32] {
			return fetch(r, "key", 5*time.Second, func(context.Context) (int32, error) {
				time.Sleep(2 * time.Second)
				return loads.Add(1), nil
			})()
		}
		expect := func(step string, r *request, value int32, err error) {
			t.Helper()
			if got := read(r); got.Value != value || !errors.Is(got.Err, err) || r.pending != errors.Is(err, errPending) {
				t.Errorf("%s: got %+v, want %d and %v", step, got, value, err)
			}
		}
		expect("a page", newRequest("/"), 0, errPending)
		expect("the twin waits", newRequest("/?format=json"), 1, nil)
		expect("another tab", newRequest("/"), 1, nil)
		time.Sleep(5 * time.Second)
		expect("during the next load", newRequest("/"), 1, nil)
		expect("after it", newRequest("/?format=json"), 2, nil)
		time.Sleep(time.Minute)
		expect("much later", newRequest("/"), 0, errPending)
		old := newRequest("/")
		old.Past = true
		expect("in the past", old, 0, errNoPast)
	})
}

func TestCacheIsBoundedAndEndsItsLoads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := runCache(t)("/")
		for i := range 2 * entriesMax {
			got := fetch(r, fmt.Sprint(i), time.Hour, func(context.Context) (int, error) { return i, nil })()
			if got.Value != i || !got.OK() {
				t.Fatalf("key %d: got %+v", i, got)
			}
		}
		hang := func(ctx context.Context) (bool, error) {
			<-ctx.Done()
			return false, ctx.Err()
		}
		for i := range entriesMax {
			fetch(r, fmt.Sprint(i), time.Hour, hang)
		}
		if got := fetch(r, "one more", time.Hour, hang)(); !errors.Is(got.Err, errBusy) ||
			len(r.cache.entries) != entriesMax {
			t.Errorf("got %+v with %d entries", got, len(r.cache.entries))
		}
	})
}
