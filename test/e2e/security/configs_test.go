package security

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness"
)

func TestKafkaToolsReadAndSetConfigs(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Secure: true, Controllers: 1, Brokers: 1, Set: []string{
		"tls.reload.interval.ms=3600000", "num.partitions=4", "fetch.max.bytes=57671680",
		"ssl.key.password=hush", "listener.name.internal.max.connections=99",
	}})
	client, err := kgo.NewClient(append(c.KafkaOptions(), kgo.SeedBrokers(c.BootstrapServers()...))...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	t.Run("describe", func(t *testing.T) { checkDescribedBroker(t, admin) })
	t.Run("round trip", func(t *testing.T) { checkRoundTrip(t, client) })
	t.Run("reload", func(t *testing.T) { checkKeystoreReload(t, c, admin) })
	t.Run("values that Kafka accepts", func(t *testing.T) {
		configs := map[string]*string{"retention.bytes": new("-2"), "message.timestamp.type": new(" LogAppendTime ")}
		if _, err := admin.CreateTopic(t.Context(), 1, 1, configs, "orders"); err != nil {
			t.Fatal(err)
		}
		expectOutput(t, c, "config get topic orders message.timestamp.type -o json", `"LogAppendTime"`)
	})
}

func alterBroker(t *testing.T, admin *kadm.Client, changes ...kadm.AlterConfig) error {
	results, err := admin.AlterBrokerConfigs(t.Context(), changes, 1)
	if err == nil && results[0].Err != nil {
		return fmt.Errorf("%s: %w", results[0].ErrMessage, results[0].Err)
	}
	return err
}

func checkDescribedBroker(t *testing.T, admin *kadm.Client) {
	described, err := admin.DescribeBrokerConfigs(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, c := range described[0].Configs {
		got[c.Key] += fmt.Sprintf("%s %s %d", c.MaybeValue(), c.Source, len(c.Synonyms))
	}
	if strings.HasPrefix(got["max.connections"], "2147483647") {
		t.Error("max.connections is not the limit that applies")
	}
	for _, k := range config.Keys(config.RoleBroker) {
		if got[k.Name] == "" && k.Name != "broker.session.timeout.ms" { // the quorum applies it
			t.Errorf("%s is missing", k.Name)
		}
	}
	for key, want := range map[string]string{ // value, source and number of synonyms
		"auto.create.topics.enable":              "true DEFAULT_CONFIG 1",
		"broker.id":                              "1 STATIC_BROKER_CONFIG 1",
		"num.partitions":                         "4 STATIC_BROKER_CONFIG 2",
		"fetch.max.bytes":                        "16777216 STATIC_BROKER_CONFIG 2",
		"transaction.max.timeout.ms":             "900000 DEFAULT_CONFIG 1",
		"ssl.key.password":                       " STATIC_BROKER_CONFIG 1",
		"listener.name.internal.ssl.client.auth": "required STATIC_BROKER_CONFIG 2",
		"listener.name.internal.max.connections": "99 STATIC_BROKER_CONFIG 1",
	} {
		if got[key] != want {
			t.Errorf("%s is %q, want %q", key, got[key], want)
		}
	}
}

// Some tools send back every config that is not read-only. Kafka refuses min.insync.replicas too.
func checkRoundTrip(t *testing.T, client *kgo.Client) {
	req := &kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}},
	}
	resp, err := req.RequestWith(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	var changes []kadm.AlterConfig
	for _, c := range resp.Resources[0].Configs {
		if !c.ReadOnly && c.Name != "min.insync.replicas" {
			changes = append(changes, kadm.AlterConfig{Name: c.Name, Value: c.Value})
		}
	}
	if err := alterBroker(t, kadm.NewClient(client), changes...); err != nil || len(changes) == 0 {
		t.Errorf("%d changes: %v", len(changes), err)
	}
}

func checkKeystoreReload(t *testing.T, c *harness.Cluster, admin *kadm.Client) {
	const prefix = "listener.name.sasl_ssl.ssl."
	holder := pki.Broker(1, "127.0.0.1", "::1", "localhost")
	path, pair := c.Secrets().PKI().Path(holder.Name, pki.KeystoreFile), c.CA().Issue(holder)
	install := func(content []byte, location string) error {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return alterBroker(t, admin, kadm.AlterConfig{Name: prefix + "keystore.location", Value: &location},
			kadm.AlterConfig{Name: prefix + "key.password", Value: new("hush")},
			kadm.AlterConfig{Name: prefix + "truststore.location", Value: new(c.Secrets().PKI().Path(holder.Name, pki.CAFile))})
	}
	if err := install(pair.CertPEM, path); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("a keystore without a key: %v", err)
	}
	if err := install(slices.Concat(pair.KeyPEM, pair.CertPEM), path); err != nil {
		t.Fatal(err)
	}
	conn, err := (&tls.Dialer{Config: c.CA().ClientConfig(pair)}).DialContext(t.Context(), "tcp", c.BootstrapServers()[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	want, _ := pem.Decode(pair.CertPEM)
	if !slices.Equal(conn.(*tls.Conn).ConnectionState().PeerCertificates[0].Raw, want.Bytes) {
		t.Error("the broker still has its old certificate")
	}
	if err := install(slices.Concat(pair.KeyPEM, pair.CertPEM), path+".other"); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("another path: %v", err)
	}
}
