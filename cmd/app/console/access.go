package console

import (
	"net"
	"net/http"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/console/login"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Access says who may open the console. The zero value admits every client on loopback, and no other.
type Access struct {
	Users login.Users
	// Hosts are the names under which the console may be opened, besides localhost and IP addresses.
	Hosts []string
	// TLS is nil for plain HTTP.
	TLS *tlsfiles.Store
	// Logger receives a line for each login. It may be nil.
	Logger hclog.Logger
}

// Check returns an [*exit.Error] if the console must not listen on an address, and otherwise what the operator should know.
func (a Access) Check(address net.Addr) (warnings []string, _ error) {
	tcp, _ := address.(*net.TCPAddr)
	exposed := tcp != nil && !tcp.IP.IsLoopback() // on another network, the gate refuses each request
	if exposed && !a.Users.Any() {
		return nil, exit.Usage("listen on 127.0.0.1, or "+login.NeedsLogin, "other machines can reach %s, and the console has no login", address)
	}
	if exposed && a.TLS == nil {
		warnings = append(warnings, "the console has no TLS, so passwords and records cross the network in clear text; pass --tls-cert and --tls-key, or put a proxy with TLS in front of it")
	}
	return warnings, login.Config{Users: a.Users, Hosts: a.Hosts}.Check()
}

// gate returns the handler that stands before all pages. It calls admitted before it serves one.
func (c *Console) gate(a Access, admitted func(*http.Request)) (*login.Gate, error) {
	return login.New(login.Config{Cluster: c.cluster, Users: a.Users, Hosts: a.Hosts, Logger: a.Logger}, login.Site{
		Page: func(w http.ResponseWriter, r *http.Request, u login.User) {
			admitted(r)
			c.ServeHTTP(w, r.WithContext(withUser(r.Context(), user(u))))
		},
		// This bypasses the mux, whose page for an unknown address shows the time line.
		Asset: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if secure(w); r.URL.Path == "/favicon.ico" {
				http.Redirect(w, r, c.assets.address("icon.svg"), http.StatusFound)
				return
			}
			c.assets.ServeHTTP(w, r)
		}),
		Form: func(w http.ResponseWriter, r *http.Request, form login.Form) {
			c.renderBare(w, r, form.Status, "login", &view{Title: "Log in", Data: form})
		},
	})
}
