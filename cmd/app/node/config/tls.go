package config

import (
	"errors"
	"slices"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

var (
	storeType     = oneOf("PEM", "PKCS12", "JKS")
	principalList = kind{want: "a list of Type:Name separated by semicolons, such as User:admin;User:CN=ops,O=Acme", ok: func(s string) bool {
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
