package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

func quorumWithCertificate(settings ...Setting) Input {
	in := quorumFlags()
	in.Flags = slices.Concat(in.Flags,
		[]Setting{flagged("tls.cert.file", "crt"), flagged("tls.key.file", "key"), flagged("tls.ca.file", "ca")}, settings)
	return in
}

func TestControllerTLSDefaultsToTheProtocolMap(t *testing.T) {
	ssl := flagged("listener.security.protocol.map", "CONTROLLER:SSL")
	for want, settings := range map[string][]Setting{
		"unset": nil, "off": {flagged(ssl.Key, "CONTROLLER:PLAINTEXT")},
		"required": {ssl}, "accept": {ssl, flagged("controller.tls", "accept")},
	} {
		q, err := LoadQuorum(quorumWithCertificate(settings...))
		got := "required"
		switch {
		case err != nil:
			t.Fatal(err)
		case q.PlaintextByDefault:
			got = "unset"
		case q.ControllerTLS == nil:
			got = "off"
		case q.ControllerTLS.Optional:
			got = "accept"
		}
		if got != want {
			t.Errorf("%v: got %s, want %s", settings, got, want)
		}
	}
	_, err := LoadBroker(brokerFlags(flagged(ssl.Key, "CONTROLLER:SASL_SSL")))
	refused(t, err, exit.CodeUsage, "does not support SASL")
}

func TestKeysWithAListenerPrefixTakePrecedence(t *testing.T) {
	in := quorumWithCertificate(flagged("controller.tls", "required"), flagged("listeners", "MY_QUORUM://127.0.0.1:9093"),
		flagged("listener.name.my_quorum.ssl.keystore.location",
			"from-flag"), flagged("listener.name.other.tls.ca.file", "other"))
	in.Env = []string{
		"KAFKA_LISTENER_NAME_MY__QUORUM_SSL_KEYSTORE_LOCATION=from-env",
		"KAFKA_LISTENER_NAME_MY_QUORUM_SSL_KEYSTORE_PASSWORD_FILE=" + write(t, "password", "hush\n"),
	}
	q, err := LoadQuorum(in)
	if err != nil {
		t.Fatal(err)
	}
	c := q.ControllerTLS
	if c.Key.File != "from-flag" || c.Key.Password != "hush" || c.Chain.IsSet() || c.Trust.File != "ca" {
		t.Errorf("got %+v", c)
	}
	if slices.ContainsFunc(q.Values.All(), func(v Value) bool { return v.Shown() == "hush" }) {
		t.Error("the password is shown")
	}
	warnings := strings.Join(q.Warnings, "\n")
	if strings.Count(warnings, "no such listener") != 1 || !strings.Contains(warnings, "listener.name.other.") {
		t.Errorf("want a warning about the unknown listener, got %q", warnings)
	}
}

func TestProtectionOfAPlaintextQuorumPortIsNeverIgnoredSilently(t *testing.T) {
	for _, setting := range []Setting{
		flagged("node.identity", "certificate"), flagged("listener.name.controller.ssl.client.auth", "required"),
	} {
		_, err := LoadQuorum(quorumWithCertificate(setting))
		refused(t, err, exit.CodeUsage, "the quorum port has no TLS")
		q, err := LoadQuorum(quorumWithCertificate(setting, flagged("controller.tls", "off"),
			flagged("authorizer.class.name", standardAuthorizer)))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(q.Warnings, "\n"), "ACLs are not checked on the quorum port") {
			t.Errorf("got the warnings %q", q.Warnings)
		}
	}
}

func TestDeniedPeersAreEnforcedOrRefused(t *testing.T) {
	denied := flagged("tls.denied.peers", "skiff://prod/broker/7")
	for _, mode := range []string{"off", "accept"} {
		_, err := LoadQuorum(quorumWithCertificate(denied, flagged("controller.tls", mode)))
		refused(t, err, exit.CodeUsage, "accepts plaintext")
	}
	if q, err := LoadQuorum(quorumWithCertificate(denied, flagged("controller.tls", "required"))); err != nil ||
		len(q.ControllerTLS.Denied) != 1 {
		t.Errorf("the list does not reach the quorum port: %v", err)
	}
}
