package brokercmd

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/config/configtest"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

func TestEveryKeyOfTheQuorumTakesEffectOrIsNamedInAWarning(t *testing.T) {
	configtest.KeysOfOtherRole(t, config.RoleQuorum, func(in config.Input) (any, []string, error) {
		cfg, err := config.LoadBroker(in)
		if err != nil {
			return nil, nil, err
		}
		broker := brokerConfig(cfg, 0, nil)
		delete(broker.Topics, topicconfig.UncleanLeaderElectionEnable) // only the controller elects
		// The timeout is only a side effect of broker.session.timeout.ms.
		broker.Listen, broker.RegistrationTimeout = nil, 0
		return []any{
			broker, cfg.Security, cfg.ControllerTLS, cfg.AdminListeners, cfg.AdminAccess, cfg.Logging, cfg.RefusalStay,
		}, cfg.Warnings, nil
	})
}

func TestAutomaticTopicsUseOnlyTheDefaultsThatAreSetOnTheBroker(t *testing.T) {
	for setting, want := range map[string]kafka.TopicDefaults{
		"SKIFF_LOG_LEVEL=info":               {},
		"SKIFF_NUM_PARTITIONS=1":             {NumPartitions: 1},
		"SKIFF_DEFAULT_REPLICATION_FACTOR=3": {ReplicationFactor: 3},
	} {
		cfg, err := config.LoadBroker(config.Input{Env: []string{
			setting, "SKIFF_NODE_ID=1", "SKIFF_LOG_DIRS=/data", "SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=c1:9093",
		}})
		if err != nil {
			t.Fatal(err)
		}
		if got := brokerConfig(cfg, 0, nil).AutoCreated; got != want {
			t.Errorf("%s: %+v, want %+v", setting, got, want)
		}
	}
}

func TestGroupAndFetchKeysReachTheBroker(t *testing.T) {
	env := []string{
		"SKIFF_NODE_ID=1", "SKIFF_LOG_DIRS=/data", "SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=c1:9093",
		"SKIFF_GROUP_MIN_SESSION_TIMEOUT_MS=0", "SKIFF_FETCH_MAX_BYTES=1024", "SKIFF_GROUP_CONSUMER_SESSION_TIMEOUT_MS=6000",
	}
	if _, err := config.LoadBroker(config.Input{Env: env}); err == nil ||
		!strings.Contains(err.Error(), "group.consumer.min.session.timeout.ms (45000)") {
		t.Errorf("a default below its minimum: %v", err)
	}
	cfg, err := config.LoadBroker(config.Input{Env: append(env, "SKIFF_GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS=6000")})
	if err != nil {
		t.Fatal(err)
	}
	broker := brokerConfig(cfg, 0, nil)
	least := groupLimits(cfg.Groups).WithDefaults().SessionMin
	if least > 0 || broker.Limits.FetchBytesMax != 1024 || broker.Topics["group.consumer.session.timeout.ms"] != "6000" {
		t.Errorf("shortest session %s, fetch bytes %d, static configs %v", least, broker.Limits.FetchBytesMax, broker.Topics)
	}
}
