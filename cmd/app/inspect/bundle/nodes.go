package bundle

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// The default ports of admin.listeners. The metadata does not have the admin addresses.
const quorumAdminPort, brokerAdminPort = "9644", "9645"

// pages are the files of a node beside status.json, with their paths on the admin port. The profiles hold stack traces
// and counters, and no contents of the memory.
var pages = [][2]string{
	{"config.json", "/config"},
	{"metrics.txt", "/metrics"},
	{"goroutines.txt", "/debug/pprof/goroutine?debug=1"},
	{"heap.pprof", "/debug/pprof/heap"},
}

// readNodes stores the files of each node, in a directory such as broker-1.
func (c *collector) readNodes(ctx context.Context, found members) {
	var parts []func(context.Context)
	admins := c.Admins
	if len(admins) == 0 {
		admins = c.defaultAdmins(found)
	}
	for _, address := range admins {
		parts = append(parts, func(ctx context.Context) { c.readNode(ctx, address) })
	}
	var expected []string
	for _, b := range found.brokers {
		if b.State != inspect.BrokerFenced {
			parts = append(parts, c.dynamicConfigs(b.ID))
		}
		expected = append(expected, fmt.Sprintf("broker-%d/", b.ID))
	}
	for _, n := range found.quorum {
		if n.ID >= 0 {
			expected = append(expected, fmt.Sprintf("quorum-%d/", n.ID))
		}
	}
	c.run(ctx, nodesAtOnce, parts)
	for _, node := range expected { // add ignores those that it has
		c.add(File{Name: node + "status.json"}, nil,
			errors.New("no admin port has responded for it; pass the addresses in admin.listeners with --admin"))
	}
}

// defaultAdmins returns the default admin port on the host of each node.
func (c *collector) defaultAdmins(found members) (list []string) {
	add := func(port string, addresses ...string) {
		for _, address := range addresses {
			if host, _, err := net.SplitHostPort(address); err == nil {
				list = append(list, net.JoinHostPort(host, port))
			}
		}
	}
	for _, n := range found.quorum {
		add(quorumAdminPort, n.Address)
	}
	for _, b := range found.brokers {
		for _, listener := range b.Listeners {
			add(brokerAdminPort, listener[strings.LastIndex(listener, "/")+1:]) // it may start with NAME://
		}
	}
	if len(found.quorum) == 0 {
		add(quorumAdminPort, c.Cluster.Controllers...)
	}
	if len(found.brokers) == 0 {
		add(brokerAdminPort, c.Cluster.Brokers...)
	}
	return slices.Compact(slices.Sorted(slices.Values(list)))
}

// readNode stores the pages of one admin port, if it belongs to the cluster.
func (c *collector) readNode(ctx context.Context, address string) {
	port := c.adminPort(address)
	status, err := port.get(ctx, "/status")
	if errors.Is(err, http.ErrSchemeMismatch) && !strings.Contains(address, "://") {
		// The token is not sent, because an attacker on the network could have caused the mismatch.
		port.url, port.token = "http://"+address, ""
		status, err = port.get(ctx, "/status")
	}
	var node string
	if err == nil {
		node, err = c.identify(status)
	}
	if err != nil {
		c.add(File{Name: "admin port " + address}, nil, err)
		return
	}
	c.add(File{Name: node + "status.json"}, status, nil)
	for _, page := range pages {
		data, err := port.get(ctx, page[1])
		c.add(File{Name: node + page[0]}, data, err)
	}
}

// identify returns the directory for the node that has sent a status page.
func (c *collector) identify(page []byte) (string, error) {
	var status struct {
		Role      string `json:"role"`
		NodeID    int32  `json:"node_id"`
		ClusterID string `json:"cluster_id"`
	}
	if err := json.Unmarshal(page, &status); err != nil || status.Role != "quorum" && status.Role != "broker" {
		return "", errors.New("it is not the admin port of a Skiff node")
	}
	if own := c.manifest.ClusterID; own != "" && status.ClusterID != "" && status.ClusterID != own {
		return "", fmt.Errorf("it belongs to cluster %.40q, not to cluster %s", status.ClusterID, own)
	}
	return fmt.Sprintf("%s-%d/", status.Role, status.NodeID), nil
}

// adminPort is a client of one admin port.
type adminPort struct {
	url, token string
	// transport uses no proxy, and get follows no redirect, so the token reaches only this port.
	transport *http.Transport
}

// adminPort uses HTTPS for an address without a scheme if the credentials have TLS.
func (c *collector) adminPort(address string) *adminPort {
	p := &adminPort{url: strings.TrimSuffix(address, "/"), token: c.AdminToken, transport: &http.Transport{DisableKeepAlives: true}}
	if !strings.Contains(address, "://") {
		if p.url = "http://" + address; c.store != nil {
			p.url = "https://" + address
		}
	}
	if parsed, err := url.Parse(p.url); err == nil && c.store != nil { // get reports an invalid URL
		p.transport.TLSClientConfig = c.store.ClientConfig(parsed.Hostname())
	}
	if dial := c.Cluster.Dial; dial != nil {
		p.transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }
	}
	return p
}

// get returns a page. It reads at most fileBytesMax+1 bytes, which shows that a page is too large.
func (p *adminPort) get(ctx context.Context, path string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url+path, nil)
	if err != nil {
		return nil, err
	}
	if p.token != "" {
		request.Header.Set("Authorization", "Bearer "+p.token)
	}
	client := http.Client{Transport: p.transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return nil, cmp.Or(timeoutError(ctx), tlsfiles.Explain(failed.Err))
	} else if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(io.LimitReader(response.Body, fileBytesMax+1))
	if response.StatusCode == http.StatusNotFound {
		return nil, errors.New("HTTP 404: this build does not have the page")
	}
	if response.StatusCode != http.StatusOK {
		reason, _, _ := strings.Cut(string(data), "\n")
		return nil, fmt.Errorf("HTTP %d: %.300s", response.StatusCode, reason)
	}
	if err != nil {
		return nil, cmp.Or(timeoutError(ctx), err)
	}
	return data, nil
}

// timeoutError returns nil while ctx is not done.
func timeoutError(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return errors.New("no response within a third of --timeout")
}
