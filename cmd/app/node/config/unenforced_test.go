package config

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

// A setting that makes Kafka reject clients must not silently start a broker that admits them.
func TestProtectionThatIsAskedForIsNotIgnored(t *testing.T) {
	for key, value := range map[string]string{
		"ssl.engine.factory.class":                "com.example.Engine",
		"listener.name.a.principal.builder.class": "com.example.Builder",
		"sasl.server.callback.handler.class":      "com.example.Ldap",
		"create.topic.policy.class.name":          "com.example.Policy",
		"alter.config.policy.class.name":          "com.example.Policy",
		"client.quota.callback.class":             "com.example.Quotas",
		"security.providers":                      "com.example.Fips",
		"ssl.provider":                            "BCJSSE",
		"log.cleaner.enable":                      "false",
	} {
		t.Run(key, func(t *testing.T) {
			path := write(t, "server.properties", key+"="+value+"\n")
			in := brokerFlags()
			in.File, in.FileGiven = path, true
			_, err := LoadBroker(in)
			fix := refused(t, err, exit.CodeUsage, key, value, "has no effect in Skiff")
			if !strings.Contains(fix, "unenforced.security=accept") {
				t.Errorf("the fix is %q", fix)
			}
			in.Flags = append(in.Flags, flagged("unenforced.security", "accept"))
			b, err := LoadBroker(in)
			if err != nil || len(b.Warnings) != 1 || !strings.Contains(b.Warnings[0], key) {
				t.Errorf("want one warning with unenforced.security=accept, got %v, %v", b, err)
			}
		})
	}
	quorum := quorumFlags()
	quorum.Env = []string{"KAFKA_ALTER_CONFIG_POLICY_CLASS_NAME=com.example.Policy"}
	_, err := LoadQuorum(quorum)
	refused(t, err, exit.CodeUsage, "alter.config.policy.class.name")
}

// Security keys are accepted if their effective value turns the protection off.
func TestKeysThatAskForNoProtectionAreIgnored(t *testing.T) {
	path := write(t, "server.properties",
		"authorizer.class.name=\nssl.client.auth=none\nsecurity.inter.broker.protocol=PLAINTEXT\nprincipal.builder.class=a\n")
	in := brokerFlags(flagged("principal.builder.class", ""))
	in.File, in.FileGiven = path, true
	if _, err := LoadBroker(in); err != nil {
		t.Error(err)
	}
}
