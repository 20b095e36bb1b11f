package login

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// checkHost refuses a name that another party may control. A web page could otherwise point its own DNS name at the
// console, and the browser would treat the console as part of that page's site (DNS rebinding).
func (g *Gate) checkHost(r *http.Request) error {
	host := strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), ".")
	ip, _ := netip.ParseAddr(host) // zero for a name
	is := func(name string) bool { return strings.EqualFold(name, host) }
	if g.cfg.Users.Any() {
		if ip.IsValid() || is("localhost") || slices.ContainsFunc(g.cfg.Hosts, is) {
			return nil
		}
		return fmt.Errorf("the console does not serve the host name %.100q; open it by its IP address, or add the name to --allowed-host (env SKIFF_CONSOLE_ALLOWED_HOSTS)", host)
	}
	if !addressOf(r).IsLoopback() || !ip.IsLoopback() && !is("localhost") {
		return fmt.Errorf("the console has no login, so it serves only localhost, and not %.100q; open it as localhost, or %s", host, NeedsLogin)
	}
	return nil
}

// addressOf returns the client's address. It ignores X-Forwarded-For, which the client can choose.
func addressOf(r *http.Request) netip.Addr {
	remote, _ := netip.ParseAddrPort(r.RemoteAddr) // zero on a test network
	return remote.Addr().Unmap()
}

var errOtherSite = errors.New("the console refuses requests from other sites; open it in a tab of its own")

// checkOrigin refuses a request that a page of another origin has caused, unless the user follows a link. Another port
// of the same host is another origin. Browsers send Sec-Fetch-Site only with HTTPS and to loopback.
func checkOrigin(r *http.Request) error {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return nil
	case "":
		if origin := r.Header.Get("Origin"); origin == "" || origin == "http://"+r.Host || origin == "https://"+r.Host {
			return nil
		}
	default:
		if r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document" {
			return nil
		}
	}
	return errOtherSite
}

// localPath returns next if it is a path on this server, or else "/". Browsers read a backslash as a slash and drop tabs,
// so /\example.com would lead to another site.
func localPath(next string) string {
	if !strings.HasPrefix(next, "/") || strings.HasPrefix(next, "//") || strings.ContainsFunc(next, func(c rune) bool { return c <= ' ' || c > '~' || c == '\\' }) {
		return "/"
	}
	return next
}
