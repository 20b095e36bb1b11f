package config

import (
	"cmp"
	"crypto/tls"
	"strings"

	"github.com/skiffmq/skiff/security/principal"
)

// controllerListener returns the name of the quorum's listener.
func (v *Values) controllerListener() string {
	if v.role == RoleQuorum {
		if bound, _, err := v.quorumListener(); err == nil { // LoadQuorum reports the error
			return bound.Name
		}
	}
	first, _, _ := strings.Cut(v.text("controller.listener.names"), ",")
	return cmp.Or(strings.ToUpper(strings.TrimSpace(first)), "CONTROLLER")
}

// controllerTLSMode returns controller.tls, or what the protocol map says about the quorum's listener. It returns "" if
// neither says anything.
func (v *Values) controllerTLSMode() (string, error) {
	const key = "listener.security.protocol.map"
	name := v.controllerListener()
	protocols, _ := parseProtocols(v.text(key)) // Load has validated the value
	implied := ""
	switch cmp.Or(protocols[name], name) {
	case "PLAINTEXT":
		implied = "off"
	case "SSL":
		implied = "required"
	case "SASL_PLAINTEXT", "SASL_SSL":
		return "", v.problem(key, "write "+name+":SSL; `skiff pki create` makes the certificates", "the quorum port does not support SASL, because nodes authenticate with certificates")
	}
	return cmp.Or(v.word("controller.tls"), implied), nil
}

// readControllerTLS sets ControllerTLS and PlaintextByDefault.
func (n *Node) readControllerTLS(v *Values) error {
	mode, err := v.controllerTLSMode()
	n.PlaintextByDefault = mode == ""
	if err != nil || mode == "" || mode == "off" {
		return err
	}
	c, err := v.tls(v.controllerListener())
	if err != nil {
		return err
	}
	c.BetweenNodes, c.Optional, c.ClientAuth = true, mode == "accept", tls.RequireAndVerifyClientCert
	if v.role == RoleBroker {
		c.ClientAuth, c.Rules = tls.NoClientCert, principal.Rules{} // a broker only dials
	} else if len(c.SuperUsers) == 0 {
		n.Warnings = append(n.Warnings, "the quorum port uses TLS and super.users is empty, so no operator can manage the cluster; set it, for example to User:CN=admin")
	}
	n.ControllerTLS = &c
	return nil
}

// Exposed reports whether other machines can reach the quorum port without TLS.
func (q *Quorum) Exposed() bool { return q.ControllerTLS == nil && !loopback(q.Listener.Address()) }
