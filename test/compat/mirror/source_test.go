package mirror

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/test/harness"
)

// awaitConfig waits until a topic has a value.
func (s side) awaitConfig(t *testing.T, topic, key, want string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s has %s=%s", topic, key, want), func() error {
		described, err := s.admin.DescribeTopicConfigs(within(t), topic)
		for _, resource := range described {
			for _, c := range resource.Configs {
				if c.Key == key && c.MaybeValue() == want {
					return nil
				} else if c.Key == key {
					return fmt.Errorf("it is %s", c.MaybeValue())
				}
			}
		}
		return errors.Join(err, errors.New("it is missing"))
	})
}

// Kafka describes the value that log.retention.hours gives a topic as a default.
func (p pair) defaultsAreCopied(t *testing.T) {
	p.old.create(t, "kept", 1, "max.message.bytes=2000000")
	p.here.mirror(t, "kept", p.old, "--topics", "kept")
	p.here.awaitConfig(t, "kept", "retention.ms", fmt.Sprint(720*3600*1000))
	p.here.awaitConfig(t, "kept", "max.message.bytes", "2000000")

	_, err := p.old.admin.AlterTopicConfigs(within(t), []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}},
		"kept")
	must(t, err)
	p.here.awaitConfig(t, "kept", "retention.ms", "-1")
}

// The new topic is longer than the old one, so a fetch at the old position would succeed.
func (p pair) aRecreatedTopicStops(t *testing.T) {
	p.old.create(t, "twice", 1)
	p.old.produce(t, numbered("twice", "first", 10))
	first := p.old.read(t, "twice")
	p.here.mirror(t, "twice", p.old, "--topics", "twice")
	p.here.awaitCopy(t, p.old, "twice")
	p.here.awaitPartitions(t, "twice", "copying", 1)
	p.here.skiff(t, "mirror", "alter", "twice", "--paused")
	p.here.awaitPartitions(t, "twice", "waiting", 1)

	_, err := p.old.admin.DeleteTopic(within(t), "twice")
	must(t, err)
	p.old.create(t, "twice", 1, "cleanup.policy=compact")
	p.old.produce(t, numbered("twice", "other", 10))
	p.old.produce(t, numbered("twice", "more", 10))
	p.here.skiff(t, "mirror", "alter", "twice", "--paused=false")
	p.here.awaitPartitions(t, "twice", "stopped", 1)
	same(t, "records of the stopped topic", p.here.read(t, "twice"), first)
	if topics, _ := p.old.admin.ListTopics(within(t)); topics["twice"].ID == (kadm.TopicID{}) {
		p.here.awaitStatus(t, "twice", "the source now compacts it")
	}
	if out := p.here.skiff(t, "topic", "describe", "twice"); strings.Contains(out, "compact") {
		t.Errorf("the stopped topic has the policy of the new one:\n%s", out)
	}

	_, err = p.here.admin.DeleteTopic(within(t), "twice")
	must(t, err)
	p.here.awaitCopy(t, p.old, "twice")
	same(t, "records of the new copy", p.here.read(t, "twice"), p.old.read(t, "twice"))
}

// With the protocol of Kafka 2.4, the oldest source that a mirror accepts, topics have no ids.
func TestMirrorOfASourceWithoutTopicIDs(t *testing.T) {
	kafka := harness.KafkaOptions{Jars: jarsOf(t, "zookeeper"), Set: []string{"inter.broker.protocol.version=2.4"}}
	p := startPair(t, kafka, harness.Options{Brokers: 1})
	t.Run("a recreated topic stops", p.aRecreatedTopicStops)
	topics, err := p.old.admin.ListTopics(within(t))
	if must(t, err); topics["twice"].ID != (kadm.TopicID{}) {
		t.Errorf("the source has the topic id %v, want none", topics["twice"].ID)
	}
}

func (s side) setPassword(t *testing.T, user, password string) {
	t.Helper()
	altered, err := s.admin.AlterUserSCRAMs(within(t), nil,
		[]kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	must(t, err)
	must(t, altered.Error())
}

func (s side) allow(t *testing.T, user string, acls *kadm.ACLBuilder, operations ...kadm.ACLOperation) {
	t.Helper()
	created, err := s.admin.CreateACLs(within(t),
		acls.ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:"+user).AllowHosts().Operations(operations...))
	must(t, err)
	for _, c := range created {
		must(t, c.Err)
	}
}

// login writes the file NAME.properties for the SASL_SSL listener of the source.
func (p pair) login(t *testing.T, name, user, password string) string {
	t.Helper()
	return p.here.writeSource(t, name, "bootstrap.servers="+strings.Join(p.kafka.SecureServers, ","),
		"security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512",
		"ssl.truststore.type=PEM", "ssl.truststore.location="+p.kafka.CAFile,
		fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;",
			user, password))
}

// awaitStatus waits until `skiff mirror status` prints a text. It may fail, because the mirror has a problem.
func (c *target) awaitStatus(t *testing.T, mirror, text string) {
	t.Helper()
	eventually(t, "the status has "+text, func() error {
		if out, err := c.Skiff("mirror", "status", mirror); !strings.Contains(out, text) {
			return errors.Join(fmt.Errorf("it is:\n%s", out), err)
		}
		return nil
	})
}

// The brokers have only the rights that the guide lists.
func TestMirrorOfASecuredSource(t *testing.T) {
	forEachKafka(t, func(t *testing.T, jars string) {
		kafka := harness.KafkaOptions{Jars: jars, Secure: true, Set: []string{"super.users=User:ANONYMOUS;User:operator"}}
		p := startPair(t, kafka, harness.Options{Brokers: 1, Secure: true})
		for _, topic := range []string{"orders", "wages"} {
			p.old.create(t, topic, 1)
			p.old.produce(t, numbered(topic, "first", 10))
		}
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, 7, -1)
		eventually(t, "commit", func() error { return p.old.admin.CommitAllOffsets(within(t), "billing", offsets) })
		p.old.setPassword(t, "operator", "operator-secret")
		p.old.setPassword(t, "mirror", "first-secret")
		p.old.allow(t, "alice", kadm.NewACLs().Topics("orders"), kadm.OpRead)
		p.old.allow(t, "mirror", kadm.NewACLs().Topics("orders"), kadm.OpRead, kadm.OpDescribeConfigs)
		p.old.allow(t, "mirror", kadm.NewACLs().Topics("wages"), kadm.OpDescribe, kadm.OpDescribeConfigs)
		p.old.allow(t, "mirror", kadm.NewACLs().Groups("billing"), kadm.OpDescribe)
		p.login(t, "old", "mirror", "first-secret")
		t.Setenv("SKIFF_SOURCE_CONFIG", p.login(t, "operator", "operator", "operator-secret"))

		eventually(t, "create refuses, because the ACLs are missing here", func() error {
			_, err := p.here.Skiff("mirror", "create", "old", "--topics", ".*", "--dry-run")
			if !strings.Contains(fmt.Sprint(err), "--acls") {
				return fmt.Errorf("its error is %w", err)
			}
			return nil
		})
		p.here.skiff(t, "mirror", "sync", "--acls")
		p.here.skiff(t, "mirror", "create", "old", "--topics", ".*")
		p.here.awaitCopy(t, p.old, "orders")
		p.here.awaitOffset(t, "billing", "orders", 7)
		p.here.awaitStatus(t, "old", "TOPIC_AUTHORIZATION_FAILED")
		p.old.allow(t, "mirror", kadm.NewACLs().Topics("wages"), kadm.OpRead)
		p.here.awaitCopy(t, p.old, "wages")
		p.checkRightsOfAlice(t)

		// Skiff reads a new password without a restart.
		p.old.setPassword(t, "mirror", "second-secret")
		p.kafka.Kill(1)
		p.kafka.Restart(1)
		p.old.produce(t, numbered("orders", "second", 10))
		p.here.awaitStatus(t, "old", "SASL_AUTHENTICATION_FAILED")
		p.login(t, "old", "mirror", "second-secret")
		p.here.awaitCopy(t, p.old, "orders")
	})
}

func (p pair) checkRightsOfAlice(t *testing.T) {
	p.here.setPassword(t, "alice", "alice-secret")
	alice := connect(t, p.here.servers, p.here.TLSDialer(),
		kgo.SASL(scram.Auth{User: "alice", Pass: "alice-secret"}.AsSha512Mechanism()))
	same(t, "records that alice reads", alice.read(t, "orders"), p.old.read(t, "orders"))
	_, err := offsetsOf(alice.admin.ListEndOffsets(within(t), "wages"))
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("alice gets %v for a topic without her ACL, want %v", err, kerr.TopicAuthorizationFailed)
	}
}
