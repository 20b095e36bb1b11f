package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// featuresOf sends ApiVersions and formats the features, one per line.
func featuresOf(t *testing.T, ts *testServer, version int16) string {
	t.Helper()
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "some-client", "1.2.3"
	resp := ask[*kmsg.ApiVersionsResponse](t, ts, req, version)
	var text string
	for _, f := range resp.SupportedFeatures {
		text += fmt.Sprintf("supported %s %d to %d\n", f.Name, f.MinVersion, f.MaxVersion)
	}
	for _, f := range resp.FinalizedFeatures {
		text += fmt.Sprintf("finalized %s %d to %d\n", f.Name, f.MinVersionLevel, f.MaxVersionLevel)
	}
	return text + fmt.Sprint("epoch ", resp.FinalizedFeaturesEpoch)
}

// Tools derive the cluster's version from metadata.version. Old Java clients must not see a feature with minimum level
// 0.
func TestFeaturesOfTheCluster(t *testing.T) {
	ts := newTestServer(t, nil)
	const (
		elr       = "supported eligible.leader.replicas.version 0 to 1\n"
		always    = "supported skiff.version 4 to 4\nsupported metadata.version 27 to 27\n"
		derived   = "supported transaction.version 0 to 2\nsupported group.version 0 to 1\n"
		finalized = "finalized skiff.version 4 to 4\nfinalized metadata.version 27 to 27\nfinalized transaction.version 2 to 2\n" +
			"finalized group.version 1 to 1\nfinalized eligible.leader.replicas.version 1 to 1\n"
	)
	epoch := fmt.Sprint("epoch ", ts.image().AppliedOffset())
	for version, want := range map[int16]string{
		2: "epoch -1", 3: always + finalized + epoch, 4: always + derived + elr + finalized + epoch,
	} {
		if got := featuresOf(t, ts, version); got != want {
			t.Errorf("version %d:\n%s\nwant\n%s", version, got, want)
		}
	}
}
