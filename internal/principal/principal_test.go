package principal

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// testdata/Record.java made the expected values, with the JDK and Kafka 4.1.1.
func TestNamesAndRulesEqualKafkas(t *testing.T) {
	recorded, err := os.ReadFile("testdata/java.tsv")
	if err != nil || len(recorded) == 0 {
		t.Fatal("no recorded names:", err)
	}
	for line := range strings.Lines(string(recorded)) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if f[0] == "name" {
			der, _ := hex.DecodeString(f[1])
			if got, err := DistinguishedName(der); got != f[2] {
				t.Errorf("got %q (%v), Java prints %q", got, err, f[2])
			}
			continue
		}
		rules, err := ParseRules(f[1])
		if err != nil {
			t.Fatal(err)
		}
		got, err := rules.Apply(f[2])
		if err != nil {
			got = "(no match)"
		}
		if got != f[3] {
			t.Errorf("%s maps %s to %q, in Kafka to %q", f[1], f[2], got, f[3])
		}
	}
}

func TestInvalidRulesAreRejected(t *testing.T) {
	for _, text := range []string{
		"default", "DEFAULT/L", "RULE:a/b", "RULE:a/b/LU", "RULE:(?!admin).*/x/",
		"RULE:a)(b/x/", "RULE:a/$/", "RULE:a/${b}/", "RULE:[a-z&&b]/x/", "RULE:[a[b]]/x/",
	} {
		if _, err := ParseRules(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestSuperUsersAreSeparatedBySemicolons(t *testing.T) {
	if users, err := ParseSuperUsers("User:a; User:CN=b,O=c;"); !slices.Equal(users, []string{"User:a", "User:CN=b,O=c"}) {
		t.Errorf("got %q, %v", users, err)
	}
	if _, err := ParseSuperUsers("admin"); err == nil {
		t.Error("a principal without a type was accepted")
	}
}

func TestMalformedNodeNamesAreRejected(t *testing.T) {
	for name, valid := range map[string]bool{
		"skiff://prod/broker/0": true, "spiffe://prod/anything": true,
		"skiff://prod/broker/-1": false, "skiff://prod/broker/01": false, "skiff://prod/broker/4294967297": false,
		"skiff://prod/admin/1": false, "skiff:///broker/1": false,
		"skiff://x@prod/broker/1": false, "skiff://prod/broker/1?x": false,
	} {
		uri, _ := url.Parse(name)
		if _, err := NodesOf(&x509.Certificate{URIs: []*url.URL{uri}}); (err == nil) != valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWhoMayActAsANode(t *testing.T) {
	usual := NodePolicy{Cluster: "prod", SuperUsers: []string{"User:root"}}
	strict, unnamed := usual, usual
	strict.RequireName, unnamed.Cluster = true, ""
	peer := func(user string, nodes ...Node) Peer { return Peer{Principal: User(user), Nodes: nodes} }
	for name, c := range map[string]struct {
		policy NodePolicy
		peer   Peer
		// broker and controller say whether the peer may act as node 1 in that role.
		clusterAction, broker, controller bool
	}{
		"its own name": {policy: strict, peer: peer("a", Node{"prod", Broker, 1}), broker: true},
		"both roles": {policy: strict, peer: peer("a", Node{"prod", Broker, 1},
			Node{"prod", Controller, 1}), broker: true, controller: true},
		"another id":                {policy: usual, peer: peer("root", Node{"prod", Broker, 2}), clusterAction: true},
		"another cluster":           {policy: usual, peer: peer("root", Node{"test", Broker, 1}), clusterAction: true},
		"a client":                  {policy: usual, peer: peer("a")},
		"ClusterAction":             {policy: usual, peer: peer("a"), clusterAction: true, broker: true},
		"a super user":              {policy: usual, peer: peer("root"), broker: true, controller: true},
		"a name is required":        {policy: strict, peer: peer("root"), clusterAction: true},
		"our own name is not known": {policy: unnamed, peer: peer("a", Node{"prod", Broker, 1})},
	} {
		for role, want := range map[Role]bool{Broker: c.broker, Controller: c.controller} {
			if err := c.policy.Check(c.peer, role, 1, c.clusterAction); (err == nil) != want {
				t.Errorf("%s, as %s: %v", name, role, err)
			}
		}
	}
}

// No common name may look like several attributes, and rules that end with DEFAULT match every name.
func FuzzNamesAndRules(f *testing.F) {
	f.Add("admin,O=Acme", "RULE:^CN=(.*)$/$1x/L")
	f.Add("0\f1\n0\b\x06\x03U\x04\x03\x13\x01a", `RULE:(?<a>.)\/(.*)/${a}\$$23/`)
	oneAttribute := regexp.MustCompile(`^CN=(\\(?s:.)|[^\\,+=])*$`)
	f.Fuzz(func(t *testing.T, common, text string) {
		_, _ = DistinguishedName([]byte(common)) // must not panic
		der, err := asn1.Marshal(pkix.Name{CommonName: common}.ToRDNSequence())
		if err != nil || common == "" {
			return
		}
		name, err := DistinguishedName(der)
		if !oneAttribute.MatchString(name) {
			t.Fatalf("%q became %q: %v", common, name, err)
		}
		if rules, err := ParseRules(text + ",DEFAULT"); err == nil {
			if _, err := rules.Apply(name); err != nil {
				t.Fatal(err)
			}
		}
	})
}
