package config

import (
	"crypto/tls"
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

const (
	// adminListener is the admin server's name in listener.name.* keys, logs and metrics.
	adminListener = "ADMIN_HTTP"
	// adminTokenMin is the shortest token. The admin server does not slow down guessing.
	adminTokenMin = 16
)

// AdminAccess protects /status and /metrics. If both fields are set, a client needs a certificate or the token.
type AdminAccess struct {
	// TLS is nil for plain HTTP.
	TLS *tlsfiles.Config
	// Token is the expected bearer token, or empty.
	Token fsm.Secret
}

// readAdminAccess reads the protection of the admin server (docs/internals/design/security.md#admin-port).
func (v *Values) readAdminAccess(c *Node) error {
	token := v.text("admin.token")
	if v.given("admin.token") && len(token) < adminTokenMin {
		return v.problem("admin.token", "create one with `openssl rand -hex 16`", "want at least %d characters",
			adminTokenMin)
	}
	c.AdminAccess.Token = fsm.Secret(token)
	if v.flag("admin.tls") {
		settings, err := v.tls(adminListener)
		settings.ClientAuth = tls.VerifyClientCertIfGiven // health checks have no certificate
		if token != "" && !settings.Trust.IsSet() {
			settings.ClientAuth = tls.NoClientCert
		}
		c.AdminAccess.TLS = &settings
		return err
	}
	for _, address := range c.AdminListeners {
		switch {
		case IsLoopback(address) || token != "" || v.flag("admin.allow.anonymous"):
		case c.ControllerTLS != nil && !c.ControllerTLS.Optional:
			return v.problem("admin.listeners",
				"set admin.tls=true or admin.token.file; or admin.allow.anonymous=true if a firewall protects the port",
				"this node requires TLS, but %s would serve /status and /metrics without authentication", address)
		default:
			c.Warnings = append(c.Warnings, fmt.Sprintf("admin.listeners includes %s: /status and /metrics need no authentication; set admin.tls or admin.token.file", address))
		}
	}
	return nil
}

// AdminURL returns the URL of the first admin listener, which must exist.
func (n Node) AdminURL() string {
	if n.AdminAccess.TLS != nil {
		return "https://" + n.AdminListeners[0]
	}
	return "http://" + n.AdminListeners[0]
}
