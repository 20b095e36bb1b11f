package localcluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/freeport"
)

func TestPortsFollowFromTheBase(t *testing.T) {
	var got []string
	for _, s := range specs(3, 3, 9092, nil) {
		got = append(got, s.Name+" "+s.Address()+" "+s.Admin())
	}
	want := []string{
		"c1 127.0.0.1:9093 127.0.0.1:9644", "c2 127.0.0.1:9193 127.0.0.1:9744", "c3 127.0.0.1:9293 127.0.0.1:9844",
		"b1 localhost:9092 127.0.0.1:9645", "b2 localhost:9192 127.0.0.1:9745", "b3 localhost:9292 127.0.0.1:9845",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestNoTwoNodesShareAPort(t *testing.T) {
	seen := make(map[int]string)
	for _, s := range specs(controllersMax, brokersMax, 9092, nil) {
		for _, port := range []int{s.Port, s.AdminPort} {
			if other, twice := seen[port]; twice {
				t.Errorf("%s and %s share port %d", other, s.Name, port)
			}
			seen[port] = s.Name
		}
	}
}

func TestFreePortsAreDistinctAndReserved(t *testing.T) {
	list := specs(3, 3, 0, nil)
	if err := freePorts(list); err != nil {
		t.Fatal(err)
	}
	seen := make(map[int]bool)
	for _, s := range list {
		for _, port := range []int{s.Port, s.AdminPort} {
			if seen[port] || freeport.Reserve(port) { // freeport tests the range of the ports that it reserves
				t.Errorf("port %d of %s", port, s.Name)
			}
			seen[port] = true
		}
	}
}

// Nodes load the generated configuration files without warnings.
func TestConfigurationIsReadBack(t *testing.T) {
	where := layout{dir: `/data/with \ and space`}
	for brokers, want := range map[int][2]int32{1: {1, 1}, 2: {2, 1}, 3: {3, 2}, 5: {3, 2}} {
		all := specs(3, brokers, 9092, []string{"a", "b"})
		for _, s := range all {
			path := t.TempDir() + "/node.properties"
			if err := writeFile(path, []byte(where.properties(s, all, []string{"log.level=debug"}))); err != nil {
				t.Fatal(err)
			}
			in := config.Input{File: path, FileGiven: true}
			var node config.Node
			if s.Role == Quorum {
				q, err := config.LoadQuorum(in)
				if err != nil {
					t.Fatal(err)
				}
				node = q.Node
				if node.SessionTimeout != 2*time.Second {
					t.Errorf("%s has the session timeout %s", s.Name, node.SessionTimeout)
				}
			} else {
				b, err := config.LoadBroker(in)
				if err != nil {
					t.Fatal(err)
				}
				node = b.Node
				if want := []string{"b", "a"}[s.ID%2]; b.Rack != want {
					t.Errorf("%s is in rack %q, want %q", s.Name, b.Rack, want)
				}
			}
			minISR := slices.Contains(node.Values.Environ(), fmt.Sprint("SKIFF_MIN_INSYNC_REPLICAS=", want[1]))
			if len(node.Warnings) > 0 || node.NodeID != s.ID || node.Logging.Level != "debug" ||
				node.Topic.ReplicationFactor != want[0] || !minISR || len(node.BootstrapServers) != 3 {
				t.Errorf("%d brokers, %s: %+v", brokers, s.Name, node)
			}
		}
	}
}

func TestRacksAreChecked(t *testing.T) {
	for _, c := range []struct {
		racks []string
		ok    bool
	}{
		{nil, true}, {[]string{"a"}, true}, {[]string{"a", "rack \\ b"}, true},
		{[]string{"a", ""}, false}, {[]string{" a"}, false}, {[]string{"a\nb"}, false},
		{[]string{"a", "b", "a"}, false},
	} {
		if err := checkRacks(c.racks); (err == nil) != c.ok {
			t.Errorf("%q: %v", c.racks, err)
		}
	}
}

func TestSizesAreChecked(t *testing.T) {
	for _, c := range []struct {
		controllers, brokers, base int
		ok                         bool
	}{
		{1, 0, 9092, true}, {7, 100, 9092, true}, {3, 3, 0, true},
		{0, 3, 9092, false}, {8, 3, 9092, false}, {3, 101, 9092, false},
		{3, -1, 9092, false}, {3, 3, 80, false}, {3, 3, 65_000, false},
	} {
		if err := checkSizes(c.controllers, c.brokers, c.base); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestLongDirectoriesHaveAShortSocket(t *testing.T) {
	short, err := socketPath("/data")
	if err != nil || short != "/data/up.sock" {
		t.Errorf("%s %v", short, err)
	}
	long, err := socketPath("/" + strings.Repeat("d", 200))
	if err != nil || len(long) > socketPathMax {
		t.Errorf("%s %v", long, err)
	}
	other, err := socketPath("/" + strings.Repeat("e", 200))
	if err != nil || other == long {
		t.Errorf("two directories share %s", other)
	}
}

func TestChildrenDoNotSeeKeysInTheEnvironment(t *testing.T) {
	got := ChildEnvironment([]string{"PATH=/bin", "SKIFF_NODE_ID=1", "KAFKA_LISTENERS=x", "SKIFFY=1"})
	if !slices.Equal(got, []string{"PATH=/bin", "SKIFFY=1"}) {
		t.Errorf("got %q", got)
	}
}
