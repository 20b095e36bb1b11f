package login

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/crypto/bcrypt"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func writeFile(t *testing.T, dir, name string, lines ...string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	return path
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// line returns a line of --auth-file with the prefix that htpasswd writes.
func line(t *testing.T, name, password string) string {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	must(t, err)
	return name + ":" + strings.Replace(string(hash), "$2a$", "$2y$", 1)
}

// secured is a cluster with SASL and ACLs. The console uses its plaintext listener, on which it is a super user.
type secured struct {
	*brokerdtest.Cluster
	t   *testing.T
	own *inspect.Cluster
}

func ownCluster(t *testing.T, c *brokerdtest.Cluster, change func(*inspect.Config)) *inspect.Cluster {
	cfg := inspect.Config{
		Controllers: []string{c.Quorum.Nodes[0].Addr},
		Dial:        c.Quorum.Net.Host("console").Dial, Timeout: 10 * time.Second, Version: "test",
	}
	if change != nil {
		change(&cfg)
	}
	own := inspect.New(cfg)
	t.Cleanup(own.Close)
	return own
}

// newSecured starts a cluster in which each of the names has the PLAIN password "NAME-secret".
func newSecured(t *testing.T, allowIfNoACL bool, names ...string) *secured {
	passwords := map[string]fsm.Secret{}
	for _, name := range names {
		passwords[name] = fsm.Secret(name + "-secret")
	}
	c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) {
		server := sasl.NewServer(sasl.Config{Mechanisms: []string{sasl.Plain, sasl.ScramSHA256}, Passwords: passwords},
			hclog.NewNullLogger())
		cfg.Listeners = append(cfg.Listeners, brokerd.Listener{
			Name: "USERS", Address: "b1:9094", SecurityProtocol: 2, Security: kafka.ListenerSecurity{SASL: server},
		})
		cfg.Access = access.Settings{Enabled: true, SuperUsers: []string{"User:ANONYMOUS", "User:root"}, AllowIfNoACL: allowIfNoACL}
	})
	return &secured{c, t, ownCluster(t, c, nil)}
}

// acl adds entries such as "allow ann describe topic literal *".
func (c *secured) acl(entries ...string) {
	c.t.Helper()
	req := &controllerv1.CreateAclsRequest{}
	for _, entry := range entries {
		words := strings.Fields(entry)
		number := func(enumeration string, i int) int32 {
			n, _ := fsm.ACLNumber(enumeration, words[i]) // the controller refuses 0
			return n
		}
		req.Entries = append(req.Entries, &metadatav1.AccessControlEntry{
			Permission: number("permission", 0), Principal: "User:" + words[1], Host: "*", Operation: number("operation", 2),
			ResourceType: number("resource", 3), PatternType: number("pattern", 4), ResourceName: words[5],
		})
	}
	resp, err := c.Controller().CreateAcls(c.t.Context(), req)
	must(c.t, err)
	for _, r := range resp.GetResults() {
		if r.GetError() != nil {
			c.t.Fatal(r.GetError())
		}
	}
	c.AwaitSame()
}

func (c *secured) setPassword(name, password string) {
	c.t.Helper()
	salt := []byte("0123456789abcdef" + password)
	salted, err := pbkdf2.Key(sha256.New, password, salt, 4096, sha256.Size)
	must(c.t, err)
	_, err = c.Controller().AlterScramCredentials(c.t.Context(), &controllerv1.AlterScramCredentialsRequest{Upsertions: []*controllerv1.ScramUpsertion{
		{Name: name, Mechanism: int32(fsm.ScramSHA256), Iterations: 4096, Salt: salt, SaltedPassword: salted},
	}})
	must(c.t, err)
	c.AwaitSame()
}

// viewer returns the ACLs that a login needs.
func viewer(name string) (entries []string) {
	for _, resource := range []string{
		"cluster literal kafka-cluster", "topic literal *", "group literal *", "transactional-id literal *",
	} {
		entries = append(entries, fmt.Sprintf("allow %s describe %s", name, resource))
	}
	return entries
}

// mayRead reports whether a broker grants Read on a topic to the credentials of a cluster.
func mayRead(t *testing.T, cluster *inspect.Cluster, img *fsm.Image, topic string) (may bool, _ error) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := cluster.WithAdminAt(ctx, img, func(ctx context.Context, a *inspect.Admin) error {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}, IncludeTopicAuthorizedOperations: true}
		resp, err := req.RequestWith(ctx, a.Kafka.SeedBrokers()[0])
		may = err == nil && resp.Topics[0].ErrorCode == 0 &&
			resp.Topics[0].AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0
		return err
	})
	return may, err
}

func TestLoginNeedsDescribeOnEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refusals := map[string]string{
			"stranger": "describe the cluster", "notopics": `the topic "*"`,
			"nogroups": `the group "*"`, "notxns": `the transactional id "*"`,
			"literal": `the topic "payroll"`, "prefix": `the group "hr-*"`,
		}
		c := newSecured(t, false, "root", "ann", "stranger", "notopics", "nogroups", "notxns", "literal", "prefix")
		c.CreateTopic("orders", 1, 1, nil)
		c.acl(append(viewer("ann"), "deny ann read topic literal orders")...)
		c.acl(viewer("stranger")[1:]...)
		c.acl(viewer("notopics")[0], "allow notopics all topic literal orders")
		c.acl(viewer("nogroups")[:2]...)
		c.acl(viewer("notxns")[:3]...)
		c.acl(append(viewer("literal"), "deny literal all topic literal payroll")...)
		c.acl(append(viewer("prefix"), "deny prefix describe group prefixed hr-")...)
		offset := c.Image().NextOffset()

		f := newFixture(t, Config{Cluster: c.own, Users: Users{SASL: sasl.Plain}})
		for name, want := range refusals {
			f.expect(403, want, "POST /login", form(name, name+"-secret"))
		}
		f.expect(401, "is wrong", "POST /login", form("ann", "root-secret"))
		f.expect(401, "is wrong", "POST /login", form("root\x00ann", "ann-secret"))
		for name, want := range map[string]bool{"root": true, "ann": false} {
			may, err := mayRead(t, f.userOf(f.mustLogIn(name, name+"-secret")).Cluster, c.Image(), "orders")
			if may != want || err != nil {
				t.Errorf("%s may read: %t, %v", name, may, err)
			}
		}
		if c.Image().NextOffset() != offset {
			t.Error("a login has changed the metadata")
		}
	})
}

// With allow.everyone.if.no.acl.found, an ACL for another user hides a resource.
func TestLoginNoticesTheACLsOfOtherUsers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSecured(t, true, "ann")
		f := newFixture(t, Config{Cluster: c.own, Users: Users{SASL: sasl.Plain}})
		isOpen := f.stream(f.mustLogIn("ann", "ann-secret"))
		c.acl("allow bob read group literal payroll")
		f.expect(403, `the group "payroll"`, "POST /login", form("ann", "ann-secret"))
		if time.Sleep(recheckInterval + time.Second); isOpen() {
			t.Error("the session has outlived the right")
		}
	})
}

func TestSessionFollowsThePasswordAndOutlastsAShortOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newSecured(t, true)
		c.setPassword("ann", "first")
		f := newFixture(t, Config{Cluster: c.own, Users: Users{SASL: sasl.ScramSHA256}})
		browser := f.mustLogIn("ann", "first")
		f.expect(200, "page", "GET /", "Basic: ann:first")
		c.setPassword("ann", "second")
		time.Sleep(recheckInterval + time.Second)
		f.expect(401, "log in", "GET /", browser)
		f.expect(401, "is wrong", "GET /", "Basic: ann:first")

		isOpen := f.stream(f.mustLogIn("ann", "second"))
		c.Crash(c.Broker(1))
		c.DestroyQuorum()
		f.expect(503, "cannot be checked", "POST /login", form("ann", "second"))
		if time.Sleep(uncheckedMax - 2*recheckInterval); !isOpen() {
			t.Error("a short outage has ended the session")
		}
		if time.Sleep(4 * recheckInterval); isOpen() {
			t.Error("the session lasts although its user cannot be checked")
		}
	})
}

func TestClusterWithoutSASLAcceptsNoPassword(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		for _, mechanism := range []string{sasl.Plain, sasl.ScramSHA512} {
			// The second console is misconfigured: it expects SASL on the plaintext port.
			for want, change := range map[string]func(*inspect.Config){
				"no broker has a listener": nil,
				"ILLEGAL_SASL_STATE": func(cfg *inspect.Config) {
					cfg.Brokers, cfg.Credentials.Protocol = []string{"b1:9092"}, "SASL_PLAINTEXT"
				},
			} {
				f := newFixture(t, Config{Cluster: ownCluster(t, c, change), Users: Users{SASL: mechanism}})
				if f.expect(503, "cannot be checked", "POST /login", form("ann", "anything")); !strings.Contains(f.logged(), want) {
					t.Errorf("the log lacks %q: %s", want, f.logged())
				}
			}
		}
	})
}

func TestUsersOfTheFileNeverGetTheRightsOfTheConsole(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, dir := newSecured(t, false, "reader", "root"), t.TempDir()
		c.CreateTopic("orders", 1, 1, nil)
		c.CreateTopic("payroll", 1, 1, nil)
		c.acl("allow reader read topic literal orders")
		writeFile(t, dir, "reader.properties", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN",
			`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="reader" password="reader-secret";`)
		bob := line(t, "bob", "b") + ":reader.properties"
		file := writeFile(t, dir, "users", "# the first has no client file", line(t, "root", "r"), "", bob)
		f := newFixture(t, Config{Cluster: c.own, Users: Users{File: file, SASL: sasl.Plain}})

		f.expect(401, "is wrong", "GET /", "Basic: root:root-secret") // the file decides about its names
		f.expect(401, "is wrong", "GET /", "Basic: eve:r")            // the hash that hides unknown names
		root := f.mustLogIn("root", "r")
		if may, err := mayRead(t, f.userOf(root).Cluster, c.Image(), "orders"); may ||
			err == nil || !strings.Contains(err.Error(), "does not lend its own") {
			t.Errorf("a user without a client file may read: %t, %v", may, err)
		}
		for topic, want := range map[string]bool{"orders": true, "payroll": false} {
			if may, err := mayRead(t, f.userOf("Basic: bob:b").Cluster, c.Image(), topic); may != want || err != nil {
				t.Errorf("bob may read %s: %t, %v", topic, may, err)
			}
		}
		writeFile(t, dir, "users", bob)
		time.Sleep(recheckInterval + time.Second)
		f.expect(401, "log in", "GET /", root)
		f.expect(200, "page", "GET /", "Basic: bob:b")
	})
}
