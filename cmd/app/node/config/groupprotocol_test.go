package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestGroupProtocolKeys(t *testing.T) {
	load := func(settings ...Setting) (*Values, error) { return Load(RoleBroker, Input{Flags: settings}) }
	v, err := load(flagged("group.coordinator.rebalance.protocols", "classic,share"),
		flagged("group.consumer.migration.policy", "UPGRADE"),
		flagged("group.consumer.assignors", "org.apache.kafka.coordinator.group.assignor.RangeAssignor,uniform"),
		flagged("group.consumer.max.size", "7"))
	if err != nil {
		t.Fatal(err)
	}
	got, want := readGroupProtocol(v), (GroupProtocol{
		MembersMax: 7, Assignors: []string{"range", "uniform"}, Upgrade: true,
	})
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if !slices.ContainsFunc(unservedProtocols(v), func(w string) bool { return strings.Contains(w, "has share, which has no effect") }) {
		t.Errorf("the warnings are %q", unservedProtocols(v))
	}
	if _, err := load(flagged("group.consumer.assignors", "com.example.MyAssignor")); err == nil ||
		!strings.Contains(err.Error(), "Java classes") {
		t.Errorf("a custom assignor gets %v", err)
	}
}
