package config

import (
	"testing"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// Package topicconfig applies the defaults, and this package prints them.
func TestGroupKeysHaveTheDefaultsThatApply(t *testing.T) {
	for _, k := range topicconfig.GroupStaticKeys() {
		if own := keysByName[k.Name]; own == nil || own.Default != k.Default || own.roles != RoleBoth {
			t.Errorf("%s: got %+v, want the default %s for both roles", k.Name, own, k.Default)
		}
	}
}
