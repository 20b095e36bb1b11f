package localcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"

	"github.com/skiffmq/skiff/internal/exit"
)

// Client sends node commands to the `skiff up` process that runs the cluster in a directory.
type Client struct {
	data string
	http http.Client
}

// NewClient returns a client for the cluster in data.
func NewClient(data string) (*Client, error) {
	path, err := socketPath(data)
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return &Client{data: data, http: http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}, nil
}

// List returns every node.
func (c *Client) List(ctx context.Context) ([]Node, error) {
	var nodes []Node
	return nodes, c.request(ctx, http.MethodGet, "/nodes", &nodes)
}

// Do applies a verb to a node and returns the node's new state. With force, Kill skips the check of the process id.
func (c *Client) Do(ctx context.Context, name, verb string, force bool) (Node, error) {
	path := "/nodes/" + url.PathEscape(name) + "/" + verb
	if force {
		path += "?force"
	}
	var node Node
	return node, c.request(ctx, http.MethodPost, path, &node)
}

// DoAll applies a verb to each node in order and returns the nodes it succeeded on. It validates all names first, so
// that a typo in the last name does not leave the first node killed.
func (c *Client) DoAll(ctx context.Context, names []string, verb string, force bool) ([]Node, error) {
	known, err := c.List(ctx)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		at := slices.IndexFunc(known, func(n Node) bool { return n.Name == name })
		switch {
		case at < 0:
			return nil, noNode(name)
		case slices.Contains(names[:i], name):
			return nil, exit.Usage("name each node once", "node %s is listed twice", name)
		case known[at].PID == 0 && (verb == Kill || verb == Pause || verb == Resume):
			return nil, noProcess(name, known[at].State)
		}
	}
	done := make([]Node, 0, len(names))
	for _, name := range names {
		node, err := c.Do(ctx, name, verb, force)
		if err != nil {
			return done, err
		}
		done = append(done, node)
	}
	return done, nil
}

func noNode(name string) error { return exit.Usage("skiff node list", "unknown node %q", name) }

// noProcess is the error for a verb that needs a running process.
func noProcess(name, state string) error {
	return exit.Failed("skiff node restart "+name, "%s is not running (%s)", name, state)
}

func (c *Client) request(ctx context.Context, method, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://up"+path, nil)
	if err != nil {
		return exit.Failed("", "%v", err)
	}
	response, err := c.http.Do(request)
	if err != nil {
		return &exit.Error{
			Code: exit.CodeFailed, Cause: fmt.Sprintf("cannot reach skiff up for %s: %v", c.data, err),
			Fix: "start it with `skiff up`, or name its directory with --data or SKIFF_DATA", Err: err,
		}
	}
	defer response.Body.Close()
	body := json.NewDecoder(io.LimitReader(response.Body, statusBytes))
	if response.StatusCode != http.StatusOK {
		var r errorResponse
		if err := body.Decode(&r); err != nil {
			return exit.Failed("", "skiff up returned %s", response.Status)
		}
		return &exit.Error{Code: r.Code, Cause: r.Cause, Fix: r.Fix}
	}
	if err := body.Decode(into); err != nil {
		return exit.Failed("", "decode the response of skiff up: %v", err)
	}
	return nil
}
