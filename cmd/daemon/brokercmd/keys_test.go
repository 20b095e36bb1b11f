package brokercmd

import (
	"testing"

	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/config/configtest"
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
		broker.Listen, broker.RegistrationTimeout = nil, 0             // the timeout is only a side effect of broker.session.timeout.ms
		return []any{broker, cfg.Security, cfg.ControllerTLS, cfg.AdminListeners, cfg.AdminAccess, cfg.Logging, cfg.RefusalStay}, cfg.Warnings, nil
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
