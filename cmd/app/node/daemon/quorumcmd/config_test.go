package quorumcmd

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/config/configtest"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// The leader rebalance keys reach the node. The default of 30 s evens out leadership soon after a rolling restart.
func TestBalancingIsConfigured(t *testing.T) {
	for _, c := range []struct {
		lines   string
		enabled bool
		every   time.Duration
	}{
		{"", true, 30 * time.Second},
		{"auto.leader.rebalance.enable=false\nleader.imbalance.check.interval.seconds=7\n", false, 7 * time.Second},
	} {
		path := filepath.Join(t.TempDir(), "server.properties")
		lines := "node.id=1\nlog.dirs=/data\ncontroller.quorum.bootstrap.servers=a:9093\n" + c.lines
		if err := os.WriteFile(path, []byte(lines), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.LoadQuorum(config.Input{File: path, FileGiven: true})
		if err != nil {
			t.Fatal(err)
		}
		node := nodeConfig(cfg, hclog.NewNullLogger(), nil)
		if node.Defaults.AutoLeaderRebalance != c.enabled || node.BalanceInterval != c.every {
			t.Errorf("%q: balancing %v every %v, want %v every %v",
				c.lines, node.Defaults.AutoLeaderRebalance, node.BalanceInterval, c.enabled, c.every)
		}
	}
}

func TestTopicDeletionCanBeDisabled(t *testing.T) {
	for line, want := range map[string]bool{"": true, "delete.topic.enable=false\n": false} {
		path := filepath.Join(t.TempDir(), "server.properties")
		if err := os.WriteFile(path,
			[]byte("node.id=1\nlog.dirs=/data\ncontroller.quorum.bootstrap.servers=a:9093\n"+line), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.LoadQuorum(config.Input{File: path, FileGiven: true})
		if err != nil {
			t.Fatal(err)
		}
		if got := defaults(cfg).TopicDeletion; got != want {
			t.Errorf("%q: TopicDeletion = %t, want %t", line, got, want)
		}
	}
}

func TestEveryKeyOfTheBrokersTakesEffectOrIsNamedInAWarning(t *testing.T) {
	configtest.KeysOfOtherRole(t, config.RoleBroker, func(in config.Input) (any, []string, error) {
		cfg, err := config.LoadQuorum(in)
		if err != nil {
			return nil, nil, err
		}
		node := nodeConfig(cfg, nil, nil)
		maps.DeleteFunc(node.Defaults.Topics, func(key, _ string) bool { // the controller only describes the other defaults
			return key != topicconfig.MinInSyncReplicas &&
				key != topicconfig.UncleanLeaderElectionEnable && !strings.HasPrefix(key, "group.")
		})
		return []any{
			node, cfg.Listener, cfg.ControllerTLS, cfg.AdminListeners, cfg.AdminAccess, cfg.Logging, cfg.RefusalStay,
		}, cfg.Warnings, nil
	})
}
