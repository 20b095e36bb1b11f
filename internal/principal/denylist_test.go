package principal

import (
	"testing"
	"time"
)

func TestDenyListRejectsEntriesThatCannotMatch(t *testing.T) {
	for _, text := range []string{
		"7", "key-sha256:AB", "CN=alice", "user:alice", "User:", "skiff://prod/brokers/7",
		"SKIFF://prod/broker/7", "skiff://prod/broker/7,skiff://prod/broker/8",
	} {
		if list, err := ParseDenyList(text); err == nil {
			t.Errorf("%q was accepted as %q", text, list)
		}
	}
}

func TestADenialSparesOnlyTheSuccessorAndItsRenewals(t *testing.T) {
	node, issued := Node{Cluster: "prod", Role: Controller, ID: 103}, time.Unix(1000, 0)
	list := DenyList{node.String(): {Key: "new", NotBefore: issued}, "User:CN=eve,O=Acme": {}, "stolen": {}}
	for name, c := range map[string]struct {
		peer   Peer
		denied bool
	}{
		"successor":               {Peer{Nodes: []Node{node}, Key: "new", NotBefore: issued}, false},
		"renewal":                 {Peer{Nodes: []Node{node}, Key: "newer", NotBefore: issued.Add(time.Second)}, false},
		"older":                   {Peer{Nodes: []Node{node}, Key: "old", NotBefore: issued.Add(-time.Second)}, true},
		"of the same second":      {Peer{Nodes: []Node{node}, Key: "old", NotBefore: issued}, true},
		"renewal of a denied key": {Peer{Nodes: []Node{node}, Key: "stolen", NotBefore: issued.Add(time.Second)}, true},
		"mapped to another name":  {Peer{Principal: User("eve"), Subject: "CN=eve,O=Acme", Key: "k", NotBefore: issued}, true},
		"unrelated":               {Peer{Principal: User("ann"), Subject: "CN=ann", Key: "k"}, false},
	} {
		if _, denied := list.Covers(c.peer); denied != c.denied {
			t.Errorf("%s: denied is %t", name, denied)
		}
	}
}
