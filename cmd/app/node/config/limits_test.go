package config

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
)

func TestLimitsUseTheKeysOfKafka(t *testing.T) {
	in := brokerFlags()
	in.Flags = append(in.Flags, flagged("max.connections", "900"),
		flagged("listener.name.plaintext.max.connection.creation.rate", "7"),
		flagged("max.connections.per.ip", "0"), flagged("max.connections.per.ip.overrides", "10.0.0.1:5, [::1]:0,fd00::1:3"),
		flagged("quota.window.num", "4"), flagged("quota.window.size.seconds", "2"))
	b, err := LoadBroker(in)
	if err != nil {
		t.Fatal(err)
	}
	want := Limits{
		ConnectionLimits: ConnectionLimits{ConnectionsMax: 900},
		Listeners:        map[string]ConnectionLimits{"PLAINTEXT": {ConnectionRateMax: 7}},
		ConnectionsByAddress: map[netip.Addr]int{
			netip.MustParseAddr("10.0.0.1"): 5, netip.IPv6Loopback(): 0, netip.MustParseAddr("fd00::1"): 3,
		},
		QueuedRequestBytes: -1, FetchBytes: 16 << 20, QuotaWindow: 2 * time.Second, QuotaBurst: 6 * time.Second,
	}
	if !reflect.DeepEqual(b.Limits, want) {
		t.Errorf("got %+v, want %+v", b.Limits, want)
	}
}

func TestLimitsThatCannotWorkAreRefused(t *testing.T) {
	for _, s := range []Setting{
		flagged("max.connections.per.ip", "0"), flagged("queued.max.request.bytes", "1000"),
		flagged("max.connections.per.ip.overrides", "5"),
		flagged("max.connections.per.ip.overrides", "db.example:5"),
		flagged("max.connections.per.ip.overrides", "10.0.0.1:-1"),
	} {
		in := brokerFlags()
		in.Flags = append(in.Flags, s)
		_, err := LoadBroker(in)
		refused(t, err, exit.CodeUsage, s.Key, s.Value)
	}
}

func TestTimeoutsThatContradictEachOtherAreRefused(t *testing.T) {
	for _, s := range []Setting{flagged("replica.fetch.wait.max.ms", "30001"), flagged("group.min.session.timeout.ms", "1800001")} {
		_, err := LoadBroker(brokerFlags(s))
		refused(t, err, exit.CodeUsage, s.Key, s.Value)
	}
}

func TestReplicaSelectorNeedsKafkasClassAndARack(t *testing.T) {
	selector, rack := flagged("replica.selector.class", rackAwareSelector), flagged("broker.rack", "a")
	if b, err := LoadBroker(brokerFlags(selector, rack)); err != nil || !b.FollowerReads || len(b.Warnings) > 0 {
		t.Errorf("with a rack: %+v, %v", b, err)
	}
	if b, err := LoadBroker(brokerFlags(rack)); err != nil || b.FollowerReads {
		t.Errorf("without the selector: %+v, %v", b, err)
	}
	if b, err := LoadBroker(brokerFlags(selector)); err != nil || b.FollowerReads || len(b.Warnings) != 1 {
		t.Errorf("without a rack: %+v, %v", b, err)
	}
	_, err := LoadBroker(brokerFlags(flagged(selector.Key, "com.example.Selector"), rack))
	refused(t, err, exit.CodeUsage, "com.example.Selector", "Java classes")
}

// The largest value is how Kafka's users keep committed offsets forever.
func TestLongRetentionsDoNotOverflow(t *testing.T) {
	b, err := LoadBroker(brokerFlags(flagged("offsets.retention.minutes", "2147483647"),
		flagged("producer.id.expiration.ms", "2147483647")))
	if err != nil {
		t.Fatal(err)
	}
	if b.Groups.OffsetRetention < 100*365*24*time.Hour || b.ProducerExpiration != 2147483647*time.Millisecond {
		t.Errorf("offsets are kept for %s, and producer ids for %s", b.Groups.OffsetRetention, b.ProducerExpiration)
	}
}
