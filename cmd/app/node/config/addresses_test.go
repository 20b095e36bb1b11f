package config

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestUnusableAdvertisedAddressesAreReported(t *testing.T) {
	lookup := func(_ context.Context, host string) ([]string, error) {
		if ip, ok := map[string]string{"b1": "10.0.0.1", "c1": "10.0.0.2", "self": "127.0.1.1"}[host]; ok {
			return []string{ip}, nil
		}
		return nil, errors.New("no such host")
	}
	for _, c := range []struct{ bound, advertised, quorum, want string }{
		{"", "b1", "c1", ""},
		{"", "self", "c1", ""},
		{"", "localhost", "self", ""},
		{"127.0.0.1", "localhost", "localhost", ""},
		{"", "typo", "c1", "does not resolve"},
		{"127.0.0.1", "b1", "c1", "listens only on 127.0.0.1:1"},
		{"", "localhost", "c1", "works only on this machine"},
		{"0.0.0.0", "localhost", "unresolved", "works only on this machine"},
	} {
		in := quorumFlags(flagged("listeners", "A://"+c.bound+":1"),
			flagged("advertised.listeners", "A://"+c.advertised+":1"),
			flagged("controller.quorum.bootstrap.servers", c.quorum+":2"))
		b, brokerErr := LoadBroker(in)
		q, quorumErr := LoadQuorum(in)
		if err := errors.Join(brokerErr, quorumErr); err != nil {
			t.Fatal(err)
		}
		for _, warnings := range [][]string{b.CheckAddresses(t.Context(), lookup), q.CheckAddresses(t.Context(), lookup)} {
			if got := strings.Join(warnings, "\n"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("%+v: got %q", c, got)
			}
		}
	}
}
