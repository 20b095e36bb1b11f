package operations

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skiffmq/skiff/test/harness"
)

// awaitDoctor waits until doctor prints all texts, with the expected exit code. It must never blame the network.
func awaitDoctor(t *testing.T, c *harness.Cluster, healthy bool, texts ...string) {
	t.Helper()
	harness.Eventually(t, patience, "doctor names the refusal", func() error {
		out, err := c.Skiff("doctor")
		out = strings.Join(strings.Fields(out), " ")
		for _, text := range texts {
			if !strings.Contains(out, text) || (err == nil) != healthy ||
				strings.Contains(out, "DNS") || strings.Contains(out, "no problem found") {
				return fmt.Errorf("want %q and healthy=%t: %s", text, healthy, out)
			}
		}
		t.Log(out)
		return nil
	})
}

func refusedClient(t *testing.T, address string, options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.RequestRetries(0))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func TestDoctorNamesAConnectionLimit(t *testing.T) {
	t.Parallel()
	for key, healthy := range map[string]bool{"max.connections": false, "max.connections.per.ip": true} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Set: []string{key + "=20"}})
			var conns []net.Conn
			for range 30 {
				conn, err := net.Dial("tcp", c.BootstrapServers()[0])
				if err != nil {
					t.Fatal(err)
				}
				conns = append(conns, conn)
			}
			awaitDoctor(t, c, healthy, "refused at "+key+" (", "limit=20", "127.0.0.1 with 20 of 20 connections")
			for _, conn := range conns {
				conn.Close()
			}
			awaitCause(t, c, "", "")
		})
	}
}

// startLoneBroker starts a quorum and one broker with little memory. It does not wait until the broker is ready.
func startLoneBroker(
	t *testing.T, protocol string, settings ...string,
) (c *harness.Cluster, p *harness.Process, address, admin string) {
	c = harness.Start(t, harness.Options{Controllers: 1, NoBrokers: true})
	address, admin = harness.FreeAddress(t), harness.FreeAddress(t)
	listeners := protocol + "://" + address
	if protocol != "PLAINTEXT" {
		listeners += ",PLAINTEXT://" + harness.FreeAddress(t)
	}
	cmd := exec.Command(harness.Binary(t), "brokerd", "--node-id", "1",
		"--data-dir", t.TempDir(), "--listeners", listeners, "--admin", admin,
		"--controllers", c.Controllers()[0], "--set", "inter.broker.listener.name=PLAINTEXT")
	for _, s := range settings {
		cmd.Args = append(cmd.Args, "--set", s)
	}
	cmd.Env = []string{"GOMEMLIMIT=230MiB"}
	p = harness.StartProcess(t, cmd, "")
	p.AwaitLine(t, "ready for clients")
	return c, p, address, admin
}

func awaitAdminPage(t *testing.T, url string, status int, text string) {
	t.Helper()
	harness.Eventually(t, patience, url+" has "+text, func() error {
		resp, err := http.Get("http://" + url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if resp.StatusCode != status || !strings.Contains(string(body), text) || strings.Contains(string(body), "hunter2") {
			return fmt.Errorf("%s: %.500s", resp.Status, body)
		}
		return err
	})
}

func TestABrokerWithoutSigningKeysIsNotReady(t *testing.T) {
	t.Parallel()
	encode := base64.RawURLEncoding.EncodeToString
	key := ed25519.NewKeyFromSeed([]byte(strings.Repeat("k", ed25519.SeedSize)))
	token := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode([]byte(`{"sub":"ann","aud":"kafka","exp":4000000000}`))
	token += "." + encode(ed25519.Sign(key, []byte(token)))
	var up atomic.Bool
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !up.Load() {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprintf(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","x":%q}]}`, encode(key[ed25519.SeedSize:]))
	}))
	defer provider.Close()
	c, p, address, admin := startLoneBroker(t, "SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.expected.audience=kafka",
		"sasl.oauthbearer.jwks.endpoint.url="+provider.URL+"/keys?key=hunter2")
	login := func() error {
		return refusedClient(t, address, kgo.SASL(oauth.Auth{Token: token}.AsMechanism())).Ping(t.Context())
	}
	if login() == nil {
		t.Fatal("a login without signing keys succeeded")
	}
	awaitAdminPage(t, admin+"/readyz", 503, "no signing keys")
	awaitAdminPage(t, admin+"/readyz/in-sync", 503, "no signing keys")
	awaitAdminPage(t, admin+"/config", 200, "/keys?(hidden)")
	awaitAdminPage(t, admin+"/metrics", 200, `skiff_broker_refusals_total{level="problem",reason="no signing keys`)
	awaitDoctor(t, c, false, "no signing keys", "sasl.oauthbearer.jwks.endpoint.url", "authentication failed: OAUTHBEARER")

	up.Store(true)
	awaitAdminPage(t, admin+"/readyz/in-sync", 200, "")
	awaitCause(t, c, "", "")
	if err := login(); err != nil || strings.Contains(p.Output(), "hunter2") {
		t.Errorf("want a login (%v), and no secret in the log:\n%s", err, p.Output())
	}
}

func TestDoctorNamesTheGroupBudget(t *testing.T) {
	t.Parallel()
	c, p, address, _ := startLoneBroker(t, "PLAINTEXT", "offsets.topic.num.partitions=1")
	cl, members := refusedClient(t, address), 0
	harness.Eventually(t, patience, "the budget refuses a member", func() (err error) {
		for ; err == nil && members < 5000; members++ {
			req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			req.Group, req.MemberID, req.RackID = "greedy", fmt.Sprint("member-", members), new(strings.Repeat("r", 30_000))
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60_000, []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			var resp *kmsg.ConsumerGroupHeartbeatResponse
			if resp, err = req.RequestWith(t.Context(), cl); err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
		}
		if p.Line("members use too much memory") != "" {
			return nil
		}
		return fmt.Errorf("after %d members: %w", members, err)
	})
	awaitDoctor(t, c, false, "members use too much memory", "127.0.0.1", "skiff group list")
}

func TestDoctorNamesRefusedRequests(t *testing.T) {
	t.Parallel()
	c := harness.Start(t,
		harness.Options{Secure: true, Controllers: 1, Brokers: 1, Set: []string{"auto.create.topics.enable=false"}})
	for _, line := range []string{"topic create small --config max.message.bytes=100", "user set ann"} {
		if out, err := c.SkiffWithInput("a-long-password", strings.Fields(line)...); err != nil {
			t.Fatal(err, out)
		}
	}
	address := c.BootstrapServers()[0]
	admin := refusedClient(t, address, append(c.KafkaOptions(), kgo.RequiredAcks(kgo.NoAck()),
		kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	admin.ProduceSync(t.Context(), &kgo.Record{Topic: "small", Value: make([]byte, 200)})
	ann := refusedClient(t, address, c.TLSDialer(),
		kgo.SASL(scram.Auth{User: "ann", Pass: "a-long-password"}.AsSha512Mechanism()))
	for _, cl := range []*kgo.Client{admin, ann} {
		_, err := cl.Request(t.Context(), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("typo")}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	awaitDoctor(t, c, true, "MESSAGE_TOO_LARGE", "topic=small", "the limit is 100", "the topic has max.message.bytes=100",
		"UNKNOWN_TOPIC_OR_PARTITION", "topic=typo", "principal=User:ann", "denied=Describe", "skiff acl add")
}

func TestDoctorNamesAFailingSnapshotArchive(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "archive")
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.Start(t, harness.Options{
		Controllers: 1, NoBrokers: true, Set: []string{"snapshot.archive.dir=" + dir, "snapshot.archive.interval.ms=1000"},
	})
	awaitDoctor(t, c, false, "cannot archive snapshots", "snapshot.archive.dir", "no broker is registered")
}
