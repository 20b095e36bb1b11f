package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// streamsMax limits the open streams. All tabs of a browser share one.
	streamsMax = 128
	// beatInterval is the longest time between two events. console.js reports a dead console after 2.2 s without one.
	beatInterval = 500 * time.Millisecond
	// eventGap is the shortest time between two events.
	eventGap = 100 * time.Millisecond
	// streamAgeMax ends a stream, so that the browser opens a new one and its login is checked again.
	streamAgeMax = time.Minute
	// pingInterval and pingTimeout find dead brokers within 3 s, if there is no quorum to follow.
	pingInterval = 500 * time.Millisecond
	pingTimeout  = 1500 * time.Millisecond
)

// connection says whether the pages are current. It is the text of the element #connection.
type connection struct {
	Tone     tone   `json:"tone"`
	Headline string `json:"headline"`
	Detail   string `json:"detail"`
}

func (c *Console) connection() connection {
	if !c.cluster.HasQuorum() {
		return c.brokerConnection()
	}
	status := c.past.Status()
	since := " since " + clock(status.Since) + " UTC."
	const stale = "This page shows the last known state, and updates when the cluster is back."
	switch status.State {
	case live.ViewConnecting:
		return connection{toneWarn, "Connecting to the cluster.", ""}
	case live.ViewNoController:
		return connection{toneWarn, "The cluster has had no active controller" + since, stale}
	case live.ViewUnreachable:
		return connection{toneBad, "The cluster has been unreachable" + since, stale}
	case live.ViewRefused:
		return connection{toneBad, "The cluster refuses the console.", human.Sentences(status.Cause, status.Fix)}
	case live.ViewLive:
	}
	return connection{Tone: toneOK, Headline: "Connected"}
}

// brokerConnection returns the result of the last ping, and starts the next one if it is due.
func (c *Console) brokerConnection() connection {
	last, previous := c.cache.start(cacheKey{reflect.TypeFor[connection](), "ping"},
		pingInterval, func(ctx context.Context) (any, error) {
			ctx, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			return nil, c.cluster.Ping(ctx)
		})
	if !last.isDone() {
		last = previous
	}
	if last != nil && last.err != nil && !errors.Is(last.err, errBusy) {
		return connection{toneBad, "The cluster is unreachable.", human.Sentences(last.err.Error())}
	}
	return connection{Tone: toneOK, Headline: "Connected"}
}

// event is a message of /events.
type event struct {
	connection
	// Changed is set if the metadata or its diagnosis has changed since the last event.
	Changed bool `json:"changed"`
}

// serveEvents sends server-sent events. They carry no content: a page that needs it fetches its own address.
func (c *Console) serveEvents(w http.ResponseWriter, r *http.Request) {
	select {
	case c.streams <- struct{}{}:
		defer func() { <-c.streams }()
	default:
		http.Error(w, fmt.Sprintf("the console already serves %d browsers", streamsMax), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx holds the events back
	ctx, cancel := context.WithTimeout(r.Context(), streamAgeMax)
	defer cancel()
	for changed := false; r.Method == http.MethodGet; {
		next := c.past.Changed()
		if sendEvent(w, event{c.connection(), changed}) != nil || !sleep.For(ctx, eventGap) {
			return
		}
		select {
		case <-next:
			changed = true
		case <-time.After(beatInterval - eventGap):
			changed = false
		case <-ctx.Done():
			return
		}
	}
}

func sendEvent(w http.ResponseWriter, e event) error {
	data, err := json.Marshal(e)
	if err != nil {
		return err
	}
	control := http.NewResponseController(w)
	if err := control.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	if _, err := fmt.Fprintf(w, "retry: 200\ndata: %s\n\n", data); err != nil {
		return err
	}
	return control.Flush()
}
