package config

import (
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

const (
	withCertificate = "tls.cert.file=c\ntls.key.file=k\ntls.ca.file=ca\n"
	withSASL        = withCertificate + "listeners=SASL_SSL://localhost:1,PLAINTEXT://localhost:2\n"
	plainModule     = "org.apache.kafka.common.security.plain.PlainLoginModule required "
	withPlain       = withSASL + "sasl.enabled.mechanisms=PLAIN\nlistener.name.sasl_ssl.plain.sasl.jaas.config="
	withOAuth       = withSASL + "sasl.enabled.mechanisms=OAUTHBEARER\n"
	withScram       = withSASL + "sasl.enabled.mechanisms=SCRAM-SHA-512\n"
)

func loadListeners(t *testing.T, text string, env ...string) (*Broker, error) {
	in := brokerFlags()
	in.File, in.FileGiven, in.Env = write(t, "server.properties", text+"\n"), true, env
	return LoadBroker(in)
}

func TestUnusableListenerSettingsSayWhatToWrite(t *testing.T) {
	for _, c := range []struct{ text, cause, fix string }{
		{"listeners=SSL://:1", "has no certificate", "skiff pki create"},
		{"ssl.client.auth=required", "no listener has TLS", "remove the key"},
		{withSASL, "GSSAPI", "sasl.enabled.mechanisms=SCRAM-SHA-512"},
		{withSASL + "sasl.enabled.mechanisms=GSSAPI", "GSSAPI is not supported", "=SCRAM-SHA-512"},
		{withPlain, "only the container image reads JAAS files", "listener.name.sasl_ssl.plain.sasl.jaas.config=" +
			plainModule},
		{withPlain + plainModule + `user_a="hunter2"`, "final semicolon", plainModule},
		{withPlain + `com.example.Ldap required password="hunter2";`, "com.example.Ldap is not supported", plainModule},
		{withPlain + plainModule + `user_a="${file:/hunter2:a}";`, "config.providers", "sasl.jaas.config.file"},
		{withScram + "listener.name.sasl_ssl.plain.sasl.server.callback.handler.class=com.example.Ldap", "not loaded", "SCRAM users"},
		{"admin.token=${env:hunter2}\nconfig.providers.env.class=a", "placeholders", "admin.token.file"},
		{"super.users=User:${env:ADMIN}", "placeholders", "SKIFF_SUPER_USERS"},
		{"ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIGHhunter2\nhunter2==", "is not key=value", "backslash"},
		{withScram + "listener.name.sasl_ssl.ssl.client.auht=required", "unknown key", "NAME.KEY"},
		{withScram + "listener.name.sasl_ssl.ssl.principal.mapping.rule=DEFAULT", "unknown key", "NAME.KEY"},
		{withScram + "listener.name.ssl.key.password=hunter2", "unknown key", "NAME.KEY"},
		{withScram + "listener.name.sasl_sll.ssl.client.auth=required", "no such listener", "NAME.ssl.client.auth"},
		{withScram + "listener.name.sasl_ssl.plain.ssl.client.auth=required", "no such listener", "NAME.ssl.client.auth"},
		{"listeners=CLIENT://:1\nsasl.enabled.mechanisms=SCRAM-SHA-512", "would default to PLAINTEXT", "CLIENT:SASL_SSL"},
		{withOAuth, "unsigned tokens", "https://"},
		{withOAuth + "sasl.oauthbearer.jwks.endpoint.url=https://idp/keys", "other services", "expected.issuer"},
		{withOAuth + "sasl.oauthbearer.expected.audiance=kafka", "unknown key", "expected.audience"},
		{withScram + "security.inter.broker.protocol=SSL", "which uses SASL_SSL", "inter.broker.listener.name"},
		{withScram + "security.inter.broker.protocol=SASL_SSL", "sasl.mechanism.inter.broker.protocol", "an SSL listener"},
		{withScram +
			"security.inter.broker.protocol=SASL_SSL\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
			"cannot log in", `username="broker"`},
		{withScram + "listener.name.plaintext.ssl.client.auth=required", "has no TLS", "listener.security.protocol.map"},
		{withCertificate +
			"listeners=SSL://:1\ncontroller.tls=required\nnode.identity=certificate",
			"does not ask for certificates", "listener.name.ssl.ssl.client.auth=required"},
	} {
		_, err := loadListeners(t, c.text)
		fix := refused(t, err, exit.CodeUsage, c.cause)
		if !strings.Contains(fix, c.fix) || strings.Contains(err.Error()+fix, "hunter2") {
			t.Errorf("%v: the fix is %q, want %q and no password", err, fix, c.fix)
		}
	}
}

func TestListenerSettingsFollowKafkasRules(t *testing.T) {
	b, err := loadListeners(t, withScram+"ssl.client.auth=required\nconnections.max.reauth.ms=1000",
		"KAFKA_LISTENER_NAME_SASL__SSL_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256",
		"KAFKA_LISTENER_NAME_SASL_SSL_SCRAM___SHA___256_CONNECTIONS_MAX_REAUTH_MS=5000",
		"KAFKA_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG="+plainModule+`user_ann="hunter2";`)
	if err != nil {
		t.Fatal(err)
	}
	s := b.Security[0]
	if b.InterBroker != "PLAINTEXT" || s.requiresCertificate() || s.SASL.Passwords["ann"] != "hunter2" ||
		s.SessionMax["PLAIN"] != time.Second || s.SessionMax["SCRAM-SHA-256"] != 5*time.Second {
		t.Errorf("got %s and %+v", b.InterBroker, s)
	}
	for _, v := range b.Values.All() {
		if strings.Contains(v.Shown(), "hunter2") {
			t.Errorf("%s shows the password", v.Key.Name)
		}
	}
}

func TestWarningsAboutUnprotectedListeners(t *testing.T) {
	const authorizer = "\nauthorizer.class.name=" + standardAuthorizer
	for _, c := range []struct {
		text, want string
		exposed    bool
	}{
		{"listeners=PLAINTEXT://127.0.0.1:1", "", false},
		{"listeners=A://:1,B://:2", "can read, write and delete all data", true},
		{"listeners=SSL://:1\nssl.client.auth=requested" + authorizer, "User:ANONYMOUS", false},
		{"listeners=SSL://:1\nssl.client.auth=required", "may do everything", false},
		{"listeners=SSL://:1\nssl.client.auth=required" + authorizer, "", false},
		{"listeners=SASL_PLAINTEXT://:1,PLAINTEXT://localhost:2\nsasl.enabled.mechanisms=PLAIN\nlistener.name.sasl_plaintext.plain.sasl.jaas.config=" +
			plainModule + "user_a=b;" + authorizer, "passwords", true},
	} {
		b, err := loadListeners(t, withCertificate+c.text)
		if err != nil {
			t.Fatal(err)
		}
		got := b.SecurityWarnings()
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) ||
			b.Security[0].Exposed != c.exposed {
			t.Errorf("%s: got %q, want %q", c.text, got, c.want)
		}
	}
}

func TestSettingsForOtherProcessesOnlyCauseWarnings(t *testing.T) {
	ignored := []string{
		"KAFKA_CFG_AUTHORIZER_CLASS_NAME", "KAFKA_LISTENER_NAME_SASL__SSL_NUM_NETWORK_THREADS",
		"KAFKA_LISTENER_NAME_SASL_SSL_OAUTHBEARER_SASL_LOGIN_CLASS", "KAFKA_LISTENER_NAME_OTHER_SASL_ENABLED_MECHANISMS",
	}
	for _, variable := range ignored {
		b, err := loadListeners(t, withScram+
			"listener.security.protocol.map=OTHER:SASL_SSL\nlistener.name.controller.ssl.client.auth=required", variable+"=1")
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(b.Warnings, ""), variable) {
			t.Errorf("no warning about %s in %q", variable, b.Warnings)
		}
	}
}
