package quorumcmd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/quorum/controller"
)

// The topic policy, token and quota keys reach the controller. By default there is no policy.
func TestPolicyTokensAndQuotasAreConfigured(t *testing.T) {
	load := func(lines string) controller.Defaults {
		t.Helper()
		path := filepath.Join(t.TempDir(), "server.properties")
		if err := os.WriteFile(path,
			[]byte("node.id=1\nlog.dirs=/data\ncontroller.quorum.bootstrap.servers=a:9093\n"+lines), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.LoadQuorum(config.Input{File: path, FileGiven: true})
		if err != nil {
			t.Fatal(err)
		}
		return nodeConfig(cfg, hclog.NewNullLogger(), nil).Defaults
	}
	if d := load(""); d.CreateTopicPolicy != nil || d.Tokens.SecretKey != "" ||
		d.MutationWindow != (controller.MutationWindow{Samples: 11, Length: time.Second}) {
		t.Errorf("by default: %+v", d)
	}
	d := load("create.topic.policy.max.partitions=3\ncreate.topic.policy.name.pattern=a+\ndelegation.token.secret.key=k\n" +
		"delegation.token.max.lifetime.ms=1000\ndelegation.token.expiry.time.ms=500\ncontroller.quota.window.num=3\ncontroller.quota.window.size.seconds=2\n")
	if d.Tokens != (controller.TokenDefaults{SecretKey: "k", MaxLifetime: time.Second, Expiry: time.Second / 2}) ||
		d.MutationWindow != (controller.MutationWindow{Samples: 3, Length: 2 * time.Second}) {
		t.Errorf("%+v", d)
	}
	for name, partitions := range map[string]int{"aa": 4, "ab": 3} {
		var refused *controller.PolicyViolation
		err := d.CreateTopicPolicy.Validate(controller.NewTopic{Name: name, NumPartitions: partitions})
		if !errors.As(err, &refused) {
			t.Errorf("%s with %d partitions: %v", name, partitions, err)
		}
	}
	if err := d.CreateTopicPolicy.Validate(controller.NewTopic{Name: "aa", NumPartitions: 3}); err != nil {
		t.Error(err)
	}
}
