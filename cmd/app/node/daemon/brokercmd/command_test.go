package brokercmd

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

func TestRegistrationTimeoutOutlastsTheSession(t *testing.T) {
	for setting, want := range map[string]time.Duration{
		"SKIFF_BROKER_SESSION_TIMEOUT_MS=3000":               20 * time.Second,
		"SKIFF_BROKER_SESSION_TIMEOUT_MS=45000":              90 * time.Second,
		"SKIFF_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS=60000": time.Minute,
	} {
		cfg, err := config.LoadBroker(config.Input{Env: []string{
			setting, "SKIFF_NODE_ID=1", "SKIFF_LOG_DIRS=/data", "SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=c1:9093",
		}})
		if err != nil {
			t.Fatal(err)
		}
		if got := brokerConfig(cfg, 0, nil).RegistrationTimeout; got != want {
			t.Errorf("%s: registration timeout %s, want %s", setting, got, want)
		}
	}
}
