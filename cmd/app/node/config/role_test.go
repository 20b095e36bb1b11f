package config

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

// quorumFlags and brokerFlags return minimal valid configurations.
func quorumFlags(more ...Setting) Input {
	return Input{Flags: append([]Setting{flagged("node.id", "101"), flagged("log.dirs", "/data")}, more...),
		Hostname: func() (string, error) {
			return "here.example", nil
		}}
}

func brokerFlags(more ...Setting) Input {
	in := quorumFlags(more...)
	in.Flags = append([]Setting{flagged("controller.quorum.bootstrap.servers", "a:9093")}, in.Flags...)
	return in
}

func TestDefaultsAreKafkasAndLoopback(t *testing.T) {
	b, err := LoadBroker(brokerFlags())
	if err != nil {
		t.Fatal(err)
	}
	if b.Listeners[0].Address() != "127.0.0.1:9092" || b.Advertised[0] != b.Listeners[0] ||
		!slices.Equal(b.AdminListeners, []string{"127.0.0.1:9645"}) {
		t.Errorf("listeners %v, advertised %v, admin %v", b.Listeners, b.Advertised, b.AdminListeners)
	}
	if b.SessionTimeout != 2*time.Second || b.HeartbeatInterval != 0 || b.ReplicaLagMax != 30*time.Second {
		t.Errorf("session %v, heartbeat %v, lag %v", b.SessionTimeout, b.HeartbeatInterval, b.ReplicaLagMax)
	}
	if b.Topic != (TopicDefaults{}) || b.InterBroker != "PLAINTEXT" {
		t.Errorf("got %+v, inter broker %q", b.Topic, b.InterBroker)
	}
	q, err := LoadQuorum(quorumFlags())
	if err != nil {
		t.Fatal(err)
	}
	if q.Listener.Address() != "127.0.0.1:9093" ||
		!slices.Equal(q.AdminListeners, []string{"127.0.0.1:9644"}) || q.Multiplier != 1 {
		t.Errorf("got %+v", q)
	}
}

func TestRetentionTakesTheFinestUnit(t *testing.T) {
	for _, c := range []struct {
		settings []Setting
		want     time.Duration
	}{
		{nil, 168 * time.Hour},
		{[]Setting{flagged("log.retention.hours", "1")}, time.Hour},
		{[]Setting{flagged("log.retention.hours", "1"), flagged("log.retention.minutes", "2")}, 2 * time.Minute},
		{[]Setting{flagged("log.retention.ms", "3"), flagged("log.retention.minutes", "2")}, 3 * time.Millisecond},
		{[]Setting{flagged("log.retention.ms", "-1")}, -time.Millisecond},
		{[]Setting{flagged("log.retention.hours", "-1")}, -time.Millisecond},
		{[]Setting{flagged("log.retention.hours", "2147483647")}, (1<<63 - 1) / time.Millisecond * time.Millisecond},
		{[]Setting{flagged("log.retention.ms", "9223372036854775807")}, (1<<63 - 1) / time.Millisecond * time.Millisecond},
	} {
		b, err := LoadBroker(brokerFlags(c.settings...))
		if err != nil {
			t.Fatal(err)
		}
		if got := b.Values.millis("log.retention.ms"); got != c.want {
			t.Errorf("%v: retention %v, want %v", c.settings, got, c.want)
		}
	}
}

func TestCompactionTakesKafkasKeys(t *testing.T) {
	b, err := LoadBroker(brokerFlags(flagged("log.roll.hours", "2"), flagged("log.cleaner.io.max.bytes.per.second",
		"1.7976931348623157E308"), flagged("log.cleaner.min.cleanable.ratio", ".1")))
	if err != nil {
		t.Fatal(err)
	}
	got := b.Values.text("log.roll.ms")
	if got != "7200000" || b.CleanBytesPerSecond != 1<<62 || b.CleanInterval != 15*time.Second {
		t.Errorf("segments close after %s ms, %d bytes a second, every %s", got, b.CleanBytesPerSecond, b.CleanInterval)
	}
	for key, value := range map[string]string{
		"log.cleaner.min.cleanable.ratio": "2", "log.cleanup.policy": "shred", "log.roll.hours": "0",
	} {
		if _, err := LoadBroker(brokerFlags(flagged(key, value))); err == nil {
			t.Errorf("%s=%s was accepted", key, value)
		}
	}
}

func TestQuorumIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		more  Setting
		words string
	}{
		"broker's file": {flagged("process.roles", "broker"), `quorumd requires "controller"`},
		"combined":      {flagged("process.roles", "broker,controller"), "only one role"},
		"two listeners": {flagged("listeners", "A://:1,B://:2"), "exactly one listener, found 2"},
		"other name":    {flagged("controller.listener.names", "OTHER"), "found 0"},
		"tls":           {flagged("listener.security.protocol.map", "CONTROLLER:SSL"), "has no certificate"},
		"peer twice":    {flagged("controller.quorum.peers", "1@a:1,1@b:1"), "id@host:port"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := LoadQuorum(quorumFlags(c.more))
			refused(t, err, exit.CodeUsage, c.words)
		})
	}
	_, err := LoadQuorum(Input{Flags: []Setting{flagged("log.dirs", "/data")}})
	refused(t, err, exit.CodeUsage, "node.id is missing")
	_, err = LoadQuorum(Input{Flags: []Setting{flagged("node.id", "1")}})
	refused(t, err, exit.CodeUsage, "log.dirs")
}

func TestBrokerIsRefused(t *testing.T) {
	dir := t.TempDir()
	link := dir + "-link"
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		more  Setting
		words string
	}{
		"controller's file":   {flagged("process.roles", "controller"), `brokerd requires "broker"`},
		"only the quorum's":   {flagged("controller.listener.names", "PLAINTEXT"), "controller.listener.names"},
		"unroutable":          {flagged("listeners", "PLAINTEXT://0.0.0.0:9092"), "0.0.0.0 cannot be advertised"},
		"unbound":             {flagged("advertised.listeners", "OTHER://a:1"), "OTHER is not bound"},
		"inter broker":        {flagged("inter.broker.listener.name", "OTHER"), "no such listener"},
		"follower listeners":  {flagged("follower.listeners", "plaintext,other"), "no such listener: OTHER"},
		"directory twice":     {flagged("log.dirs", "/a,/a/"), "twice"},
		"two names of one":    {flagged("log.dirs", dir+","+link), dir + " and " + link + " are the same directory"},
		"cordoned stranger":   {flagged("cordoned.log.dirs", "/b"), "/b is not in log.dirs"},
		"cordoned twice":      {flagged("cordoned.log.dirs", "/data,/data/"), "twice"},
		"all and one":         {flagged("cordoned.log.dirs", "*,/data"), "* is not in log.dirs"},
		"sasl":                {flagged("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"), "needs a mechanism"},
		"listener not mapped": {flagged("listener.security.protocol.map", "OTHER:PLAINTEXT"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := LoadBroker(brokerFlags(c.more))
			if c.words == "" {
				if err != nil {
					t.Errorf("a name that is a protocol needs no map: %v", err)
				}
				return
			}
			refused(t, err, exit.CodeUsage, c.words)
		})
	}
	_, err := LoadBroker(quorumFlags())
	refused(t, err, exit.CodeUsage, "controller.quorum.bootstrap.servers is missing")
}

func TestEmptyHostIsAdvertisedByName(t *testing.T) {
	b, err := LoadBroker(brokerFlags(flagged("listeners", "PLAINTEXT://:0")))
	if err != nil {
		t.Fatal(err)
	}
	if b.Advertised[0].String() != "PLAINTEXT://here.example:0" {
		t.Errorf("advertised %v", b.Advertised)
	}
	in := brokerFlags(flagged("listeners", "PLAINTEXT://:0"))
	in.Hostname = func() (string, error) { return "", errors.New("no name") }
	_, err = LoadBroker(in)
	refused(t, err, exit.CodeUsage, "no name")
}

func TestSeveralListenersKeepTheirAddresses(t *testing.T) {
	b, err := LoadBroker(brokerFlags(
		flagged("listeners", "INTERNAL://127.0.0.1:19092,EXTERNAL://0.0.0.0:9092,CONTROLLER://:9093"),
		flagged("advertised.listeners", "EXTERNAL://example.org:443"),
		flagged("listener.security.protocol.map", "INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"),
		flagged("inter.broker.listener.name", "internal"), flagged("controller.listener.names", "CONTROLLER"),
	))
	if err != nil {
		t.Fatal(err)
	}
	if len(b.Listeners) != 2 || b.InterBroker != "INTERNAL" || len(b.Advertised) != 2 {
		t.Fatalf("listeners %v, inter broker %q, advertised %v", b.Listeners, b.InterBroker, b.Advertised)
	}
	if b.Advertised[0].String() != "INTERNAL://127.0.0.1:19092" ||
		b.Advertised[1].String() != "EXTERNAL://example.org:443" {
		t.Errorf("advertised %v is not in the order of the listeners", b.Advertised)
	}
}

func TestPublicAdminPortGetsAWarning(t *testing.T) {
	q, err := LoadQuorum(quorumFlags(flagged("admin.listeners", "0.0.0.0:9644,localhost:1,[::1]:2")))
	if err != nil {
		t.Fatal(err)
	}
	if len(q.Warnings) != 1 {
		t.Errorf("warnings %q", q.Warnings)
	}
}

// TestEveryKeyHasAType checks the key table: valid defaults, descriptions, and no duplicates.
func TestEveryKeyHasAType(t *testing.T) {
	for _, role := range []Role{RoleQuorum, RoleBroker} {
		for _, k := range Keys(role) {
			if text := k.defaultFor(role); text != "" && !k.kind.ok(text) {
				t.Errorf("%s: default %q is not %s", k.Name, text, k.kind.want)
			}
			if k.Doc == "" {
				t.Errorf("%s is not described", k.Name)
			}
			if IsUnusedKey(k.Name) {
				t.Errorf("%s is listed as unused too", k.Name)
			}
		}
	}
	if len(keysByName) < len(keys) {
		t.Error("the table has a duplicate key")
	}
}

func TestNearest(t *testing.T) {
	for name, want := range map[string]string{
		"node.idd": "node.id", "advertised.listener": "advertised.listeners", "log.retention.hour": "log.retention.hours",
		"completely.different.and.much.longer.than.any": "", "x": "",
	} {
		if got := NearestKey(RoleBroker, name); got != want {
			t.Errorf("nearest(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestCordonedDirectories(t *testing.T) {
	for value, want := range map[string][]string{"": nil, "*": {"/a", "/b"}, "/b/": {"/b"}, "/b,/a": {"/b", "/a"}} {
		b, err := LoadBroker(brokerFlags(flagged("log.dirs", "/a,/b"), flagged("cordoned.log.dirs", value)))
		if err != nil || !slices.Equal(b.CordonedDirs, want) {
			t.Errorf("cordoned.log.dirs=%s: %v, %v, want %v", value, b, err, want)
		}
	}
}
