package security

import (
	"bytes"
	"context"
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness"
)

// The user of the client tests, and the value of her records.
const appUser, appPassword, appValue = "alice", "alice-secret", "hello"

// appLogin is one way to connect as appUser.
type appLogin struct {
	name, server string
	tls          *tls.Config
	scram        bool
	// javaFile and kcatFile have the same settings for Java and for librdkafka.
	javaFile, kcatFile string
}

// appClient produces appValue to an empty topic and returns the value that it reads back.
type appClient func(ctx context.Context, t *testing.T, login appLogin, topic string) string

// startSecure starts a small secure cluster. Sessions are long, because these tests inject no faults.
func startSecure(t *testing.T, brokers int) *harness.Cluster {
	t.Helper()
	return harness.Start(t, harness.Options{Secure: true, Controllers: 1, Brokers: brokers, Set: []string{
		"broker.session.timeout.ms=60000", "broker.heartbeat.interval.ms=200",
		"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
		"delegation.token.secret.key=for-tests",
	}})
}

func setPassword(t *testing.T, c *harness.Cluster, user string, flags ...string) {
	t.Helper()
	if _, err := c.SkiffWithInput(appPassword, append([]string{"user", "set", user}, flags...)...); err != nil {
		t.Fatal(err)
	}
}

func saveLines(t *testing.T, path string, lines ...string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// passwordFile writes client properties that have a password and no certificate.
func passwordFile(t *testing.T, c *harness.Cluster, user, password string) string {
	t.Helper()
	return saveLines(t, filepath.Join(t.TempDir(), "client.properties"),
		"security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512",
		"ssl.truststore.type=PEM", "ssl.truststore.location="+c.Secrets().PKI().Path("", pki.CAFile),
		`sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="`+
			user+`" password="`+password+`";`)
}

// appLogins gives appUser a password, a certificate, and the rights of a producer and a consumer on "app-*".
func appLogins(t *testing.T, c *harness.Cluster) []appLogin {
	t.Helper()
	dir, ca := c.Secrets().PKI(), c.CA()
	setPassword(t, c, appUser)
	skiff(t, c, "pki", "create", "--out", string(dir), "--clients", appUser)
	skiff(t, c, "acl", "add", "--allow-principal", "User:"+appUser, "--allow-principal", "User:CN="+appUser,
		"--producer", "--consumer", "--topic", "app-", "--group", "app-", "--resource-pattern-type", "prefixed")
	return []appLogin{{
		name: "SASL_SSL", server: c.BootstrapServers()[0], tls: ca.ClientConfig(nil),
		scram: true, javaFile: passwordFile(t, c, appUser, appPassword),
		kcatFile: saveLines(t, filepath.Join(t.TempDir(), "kcat.conf"),
			"security.protocol=SASL_SSL", "ssl.ca.location="+dir.Path("", pki.CAFile),
			"sasl.mechanism=SCRAM-SHA-512", "sasl.username="+appUser, "sasl.password="+appPassword),
	}, {
		name: "SSL", server: c.TLSServers()[0], tls: ca.ClientConfig(ca.Issue(pki.Client(appUser))),
		javaFile: dir.Path(appUser, pki.ClientConfigFile), kcatFile: dir.Path(appUser, pki.KcatConfigFile),
	}}
}

// runAppClients runs each client with each login.
func runAppClients(t *testing.T, c *harness.Cluster, clients map[string]appClient) {
	for _, login := range appLogins(t, c) {
		for name, client := range clients {
			t.Run(name+"/"+login.name, func(t *testing.T) {
				topic := "app-" + name + "-" + login.name
				skiff(t, c, "topic", "create", topic, "--timeout", "50s")
				c.AwaitAgreement(patience)
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				if got := client(ctx, t, login, topic); got != appValue {
					t.Errorf("read %q, want %q", got, appValue)
				}
			})
		}
	}
}

// runProgram returns the trimmed standard output of a program. Outside CI it skips the test if the program is missing.
func runProgram(ctx context.Context, t *testing.T, stdin string, line ...string) string {
	t.Helper()
	if _, err := exec.LookPath(line[0]); err != nil && os.Getenv("SKIFF_CI") == "" {
		t.Skip(err)
	}
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%q: %v\n%s%s", line, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func TestGoClientsAndKcat(t *testing.T) {
	t.Parallel()
	runAppClients(t, startSecure(t, 2),
		map[string]appClient{"franz-go": franzApp, "sarama": saramaApp, "kafka-go": kafkaGoApp, "kcat": kcatApp})
}

func kcatApp(ctx context.Context, t *testing.T, login appLogin, topic string) string {
	runProgram(ctx, t, appValue+"\n", "kcat", "-F", login.kcatFile, "-b", login.server, "-m", "60", "-P", "-t", topic)
	return runProgram(ctx, t, "", "kcat", "-F", login.kcatFile, "-b", login.server,
		"-m", "60", "-X", "auto.offset.reset=earliest", "-c", "1", "-G", topic, topic)
}

func TestPythonAndJavaClients(t *testing.T) {
	if harness.InstalledClients("java") == "" {
		t.Skip("`make long SUITE=clients` installs the clients and runs this test")
	}
	c := startSecure(t, 2)
	runAppClients(t, c, map[string]appClient{
		"confluent-kafka": pythonApp("confluent-kafka"), "kafka-python": pythonApp("kafka-python"), "java": javaApp,
	})

	byPassword := []string{"--bootstrap-server", c.BootstrapServers()[0], "--command-config", c.Secrets().PasswordConfig()}
	byCertificate := []string{"--bootstrap-server", c.TLSServers()[0], "--command-config", c.Secrets().CertificateConfig()}
	for _, tool := range []struct {
		login            []string
		line, noun, want string
	}{
		{byCertificate, "org.apache.kafka.tools.TopicCommand --create --topic from-java", "topic", "from-java"},
		{byPassword, "org.apache.kafka.tools.AclCommand --add --allow-principal User:bob --operation Read --topic x", "acl", "User:bob"},
		{byCertificate, "kafka.admin.ConfigCommand --alter --entity-type users --entity-name bob --add-config SCRAM-SHA-512=[password=x]", "user", "bob"},
		{byPassword, "org.apache.kafka.tools.DelegationTokenCommand --create --max-life-time-period -1", "token", "User:admin"},
	} {
		runJavaTool(t.Context(), t, "", append(strings.Fields(tool.line), tool.login...)...)
		c.AwaitAgreement(patience)
		if out := skiff(t, c, tool.noun, "list"); !strings.Contains(out, tool.want) {
			t.Errorf("after %s, the list lacks %q:\n%s", tool.line, tool.want, out)
		}
	}
	status := runJavaTool(t.Context(), t, "", "org.apache.kafka.tools.MetadataQuorumCommand",
		"--bootstrap-controller", c.Controllers()[0],
		"--command-config", c.Secrets().CertificateConfig(), "describe", "--status")
	if !strings.Contains(status, "CONTROLLER://"+c.Controllers()[0]) {
		t.Errorf("the quorum's status lacks its first voter:\n%s", status)
	}
}

func pythonApp(library string) appClient {
	return func(ctx context.Context, t *testing.T, login appLogin, topic string) string {
		t.Setenv("PYTHONPATH", harness.InstalledClients("python"))
		return runProgram(ctx, t, "", "python3",
			"testdata/clients/round_trip.py", library, login.server, topic, appValue, login.kcatFile)
	}
}

func runJavaTool(ctx context.Context, t *testing.T, stdin string, args ...string) string {
	t.Helper()
	return runProgram(ctx, t, stdin,
		append([]string{"java", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(harness.InstalledClients("java"), "*")},
			args...)...)
}

func javaApp(ctx context.Context, t *testing.T, login appLogin, topic string) string {
	runJavaTool(ctx, t, appValue+"\n", "org.apache.kafka.tools.ConsoleProducer",
		"--bootstrap-server", login.server, "--producer.config", login.javaFile,
		"--topic", topic, "--request-timeout-ms", "30000")
	return runJavaTool(ctx, t, "", "org.apache.kafka.tools.consumer.ConsoleConsumer",
		"--bootstrap-server", login.server, "--consumer.config", login.javaFile,
		"--topic", topic, "--group", topic, "--from-beginning", "--max-messages", "1")
}
