package config

import (
	"cmp"
	"crypto/tls"
	"errors"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

var (
	storeType     = oneOf("PEM", "PKCS12", "JKS")
	principalList = kind{want: "a list of Type:Name separated by semicolons, such as User:admin;User:CN=ops,O=Acme",
		ok: func(s string) bool {
			_, err := principal.ParseSuperUsers(s)
			return err == nil
		}}
	denyList = kind{want: "a list of node names or users separated by semicolons, such as skiff://prod/broker/7;User:CN=alice", ok: func(s string) bool {
		_, err := principal.ParseDenyList(s)
		return err == nil
	}}
)

// superUsers returns the principals in super.users.
func (v *Values) superUsers() []string {
	users, _ := principal.ParseSuperUsers(v.text("super.users")) // Load has validated the value
	return users
}

// tls returns the TLS settings of a listener. It requires a certificate, but opens no file.
func (v *Values) tls(listener string) (tlsfiles.Config, error) {
	scoped := func(key string) bool { return v.forListener(listener, key) != key }
	c, err := tlsfiles.ParseConfig(func(key string) (string, bool) {
		// For example, a listener's own ssl.keystore.location replaces the general tls.cert.file.
		if !scoped(key) && slices.ContainsFunc(tlsfiles.Alternatives(key), scoped) {
			return "", false
		}
		return v.text(v.forListener(listener, key)), true
	})
	if invalid, ok := errors.AsType[*tlsfiles.KeyError](err); ok {
		return c, v.problem(v.forListener(listener, invalid.Key), invalid.Fix, "%s", invalid.Problem)
	}
	if !c.Key.IsSet() {
		return c, exit.Usage("set tls.cert.file and tls.key.file, or ssl.keystore.location; `skiff pki create` makes certificates",
			"configuration: listener %s uses TLS and has no certificate", listener)
	}
	c.Listener, c.ReloadInterval = listener, v.millis("tls.reload.interval.ms")
	c.RequireNodeName, c.SuperUsers = v.word("node.identity") == "certificate", v.superUsers()
	c.Denied, _ = principal.ParseDenyList(v.text("tls.denied.peers")) // Load has validated the value
	return c, err
}

// controllerListener returns the name of the quorum's listener.
func (v *Values) controllerListener() string {
	if v.role == RoleQuorum {
		if bound, _, err := readQuorumListener(v); err == nil { // LoadQuorum reports the error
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
	protocols, _ := ParseProtocols(v.text(key)) // Load has validated the value
	implied := ""
	switch cmp.Or(protocols[name], name) {
	case "PLAINTEXT":
		implied = "off"
	case "SSL":
		implied = "required"
	case "SASL_PLAINTEXT", "SASL_SSL":
		return "", v.problem(key, "write "+name+":SSL; `skiff pki create` makes the certificates",
			"the quorum port does not support SASL, because nodes authenticate with certificates")
	}
	return cmp.Or(v.word("controller.tls"), implied), nil
}

// readControllerTLS sets ControllerTLS and PlaintextByDefault.
func (n *Node) readControllerTLS(v *Values) error {
	mode, err := v.controllerTLSMode()
	n.PlaintextByDefault = mode == ""
	if err != nil {
		return err
	}
	if v.role == RoleQuorum && mode != "required" && v.text("tls.denied.peers") != "" {
		return v.problem("tls.denied.peers", "set controller.tls=required, or remove the key",
			"the quorum port accepts plaintext, so a denied peer could connect without its certificate")
	}
	if mode == "" || mode == "off" {
		return n.checkPlaintextQuorum(v)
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

// checkPlaintextQuorum reports the keys that ask to protect a quorum port without TLS, where they have no effect. A
// request for certificates is an error, unless another key has chosen plaintext.
func (n *Node) checkPlaintextQuorum(v *Values) error {
	if v.role != RoleQuorum {
		return nil
	}
	const fix = "set controller.tls=required, or controller.tls=off on a network that you trust"
	for _, key := range []string{"node.identity", v.forListener(v.controllerListener(), "ssl.client.auth")} {
		// Without a prefix, ssl.client.auth may be meant for a broker that shares the file.
		asks := v.word(key) == "certificate" || v.word(key) == "required"
		if asks && key != "ssl.client.auth" && n.PlaintextByDefault {
			return v.problem(key, fix, "the quorum port has no TLS, so it would serve peers without a certificate")
		}
	}
	if v.text("authorizer.class.name") != "" {
		n.Warnings = append(n.Warnings, "ACLs are not checked on the quorum port, because it has no TLS: every program that reaches it may do everything; set controller.tls=required")
	}
	return nil
}

// Exposed reports whether other machines can reach the quorum port without TLS.
func (q *Quorum) Exposed() bool { return q.ControllerTLS == nil && !IsLoopback(q.Listener.Address()) }
