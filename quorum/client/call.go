package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// maxHops limits consecutive redirects. Two nodes with stale state could otherwise redirect to each other forever.
const maxHops = 2

// attemptTimeout bounds one attempt of a repeatable request, because a paused or unreachable node never responds. Other
// requests wait until the caller's deadline.
const attemptTimeout = 3 * time.Second

// call sends a request to the active controller and retries until ctx is done. If an attempt may have taken effect, it
// retries only if repeatable is set.
func (c *Client) call(ctx context.Context, repeatable bool, send func(context.Context, *grpc.ClientConn) error) error {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	var p backoff
	var last error
	hops := 0
	for {
		addr, err := c.locate(ctx)
		if err != nil {
			return c.contextError(ctx, err, last)
		}
		err = c.send(ctx, addr, repeatable, send)
		if err == nil {
			return nil
		}
		var e *Error
		if !errors.As(err, &e) {
			return err
		}
		if e.Code == controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN {
			c.clearActive(addr) // do not send the next request to an unresponsive node
		}
		if !e.mayRepeat(repeatable) {
			return err
		}
		last = lastError(last, e)
		if ctx.Err() != nil {
			return c.contextError(ctx, ctx.Err(), last)
		}
		if c.followHint(addr, e, hops) {
			hops++
			continue
		}
		hops = 0
		if !p.wait(ctx, nil) {
			return c.contextError(ctx, ctx.Err(), last)
		}
	}
}

// followHint updates the cached active controller after an error. It reports whether the error names another node to
// try at once.
func (c *Client) followHint(addr string, e *Error, hops int) bool {
	if !e.wrongNode() && e.Code != controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN {
		return false
	}
	c.clearActive(addr)
	hint := e.ActiveController
	if hint == "" || hint == addr || hops >= maxHops {
		return false
	}
	c.addAddress(hint)
	c.setActive(hint)
	return true
}

// contextError returns the error for a call that ran out of time or could not find a controller. last is the error of
// its latest attempt.
func (c *Client) contextError(ctx context.Context, err, last error) error {
	if errors.Is(err, ErrClosed) || c.life.Err() != nil {
		return ErrClosed
	}
	if e := RefusalIn(err); e != nil {
		return e
	}
	if CodeOf(last) == controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN {
		return last
	}
	return timedOut(ctx, last, c.reasonsText())
}

// send makes one attempt at one node. The error is an *Error, unless the client is closed.
func (c *Client) send(ctx context.Context, addr string, repeatable bool, send func(context.Context, *grpc.ClientConn) error) error {
	conn, err := c.pool.get(addr)
	if err != nil {
		return err
	}
	if repeatable {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
	}
	ctx, release := c.cancelOnFailover(ctx, addr)
	defer release()
	ctx, a := withAttempt(ctx)
	return c.attemptError(send(ctx, conn), a)
}

// suspectAfter is how long an attempt waits before the client checks for a failover. A commit normally takes
// milliseconds. The interval doubles, up to suspectAfterMax, each time the node is still active.
const (
	suspectAfter    = 500 * time.Millisecond
	suspectAfterMax = 4 * time.Second
)

// errMoved is the cause when cancelOnFailover cancels an attempt.
var errMoved = errors.New("another node has become the active controller")

// cancelOnFailover returns a context for one attempt at addr. The context is cancelled if the attempt is slow and
// another node reports that it is active. Without this, a request to a paused controller would hang until the caller's
// deadline.
func (c *Client) cancelOnFailover(parent context.Context, addr string) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(suspectAfter, func() {
		for wait := 2 * suspectAfter; ; wait = min(2*wait, suspectAfterMax) {
			c.clearActive(addr)
			switch active, err := c.locate(ctx); {
			case err != nil:
				return // the attempt is over, or the client is closed
			case active != addr:
				cancel(errMoved)
				return
			}
			if !sleep.For(ctx, wait) {
				return
			}
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// attemptError converts err to an *Error. A transport error means an unknown outcome only if the request was sent.
func (c *Client) attemptError(err error, a *attempt) error {
	if err == nil {
		return nil
	}
	if e := RefusalIn(err); e != nil {
		return e
	}
	if a.sent.Load() {
		return outcomeUnknown(err)
	}
	return &Error{Code: controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER, Message: "cannot reach the node: " + err.Error()}
}

// withLifetime returns a child of ctx that is also cancelled by Close.
func (c *Client) withLifetime(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.life, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// Values for the parameter repeatable.
const (
	idempotent    = true
	notIdempotent = false
)

// services has the methods of the controller's generated clients for one connection.
type services struct {
	controllerv1.AdminServiceClient
	controllerv1.BrokerServiceClient
	controllerv1.SecurityServiceClient
	controllerv1.MirrorServiceClient
}

func newServices(conn *grpc.ClientConn) services {
	return services{
		controllerv1.NewAdminServiceClient(conn), controllerv1.NewBrokerServiceClient(conn),
		controllerv1.NewSecurityServiceClient(conn), controllerv1.NewMirrorServiceClient(conn),
	}
}

// invoke calls a unary method on the active controller, with the retries of [Client.call].
func invoke[Req, Resp any](
	ctx context.Context, c *Client,
	method func(services, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req, repeatable bool,
) (Resp, error) {
	var resp Resp
	err := c.call(ctx, repeatable, func(ctx context.Context, conn *grpc.ClientConn) error {
		var err error
		resp, err = method(newServices(conn), ctx, req)
		return err
	})
	if err != nil {
		var none Resp
		return none, err
	}
	return resp, nil
}

const (
	// backoffMin and backoffMax bound the delay between two attempts, before jitter.
	backoffMin = 20 * time.Millisecond
	backoffMax = time.Second
	// The delay is the time since the first failure divided by backoffDivisor.
	backoffDivisor = 10
)

// backoff computes retry delays of a tenth of the outage so far. After an outage of 5 s, the client returns within
// about 0.5 s. With exponential backoff it could take another 5 s.
type backoff struct {
	since time.Time
}

// next returns the delay before the next attempt, with jitter.
func (p *backoff) next() time.Duration {
	if p.since.IsZero() {
		p.since = time.Now()
	}
	d := min(max(time.Since(p.since)/backoffDivisor, backoffMin), backoffMax)
	return d/2 + rand.N(d) //nolint:gosec // jitter needs no secret
}

// wait sleeps for the next delay, or until wake fires. It returns false if ctx is done.
func (p *backoff) wait(ctx context.Context, wake <-chan struct{}) bool {
	timer := time.NewTimer(p.next())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
		return false
	}
	return true
}

// reset is called after a success.
func (p *backoff) reset() { p.since = time.Time{} }

// retryOverloaded repeats a read while the node refuses it with OVERLOADED, for at most attemptTimeout. A node serves
// few reads at a time, but most take milliseconds. It refuses before it sends anything, so read has no partial result.
func retryOverloaded[T any](ctx context.Context, read func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var p backoff
	for {
		result, err := read()
		if CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_OVERLOADED || !p.wait(ctx, nil) {
			return result, err
		}
	}
}
