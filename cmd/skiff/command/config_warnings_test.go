package command

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

func TestConfigsWithoutEffectGetAWarning(t *testing.T) {
	configs := map[string]*string{"compression.type": new("zstd"), "retention.ms": new("1"), "preallocate": nil}
	if got := configWarnings(topicconfig.Lookup, configs); len(got) != 1 || !strings.Contains(got[0], "compression.type=zstd has no effect") {
		t.Errorf("got %q", got)
	}
}

func TestDoctorNamesPartitionsWithFewerReplicasThanMinISR(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 2, nil)
		c.CreateTopic("clicks", 3, 1, nil)
		c.CreateTopic("scratch", 1, 1, map[string]*string{"min.insync.replicas": new("1")})
		if _, err := kadm.NewClient(c.Client()).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("2")}}); err != nil {
			t.Fatal(err)
		}
		checkDoctor(t, c, "", "", "3 partitions have fewer replicas than min.insync.replicas", "for example clicks-0")
	})
}
