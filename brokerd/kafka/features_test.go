package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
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
	const elr = "supported eligible.leader.replicas.version 0 to 1\n"
	const others = "supported skiff.version 1 to 3\nsupported metadata.version 27 to 27\nfinalized skiff.version 1 to 1\nfinalized metadata.version 27 to 27\n"
	for version, want := range map[int16]string{2: "epoch -1", 3: fmt.Sprint(others, "epoch ", ts.image().AppliedOffset()), 4: fmt.Sprint(elr, others, "epoch ", ts.image().AppliedOffset())} {
		if got := featuresOf(t, ts, version); got != want {
			t.Errorf("version %d:\n%s\nwant\n%s", version, got, want)
		}
	}
	ts.setImage(fold(t, ts.image(), []*metadatav1.Record{{Kind: &metadatav1.Record_FeatureLevel{FeatureLevel: &metadatav1.FeatureLevel{Name: fsm.FeatureELR, Level: 1}}}}))
	want := fmt.Sprint(elr, "supported skiff.version 1 to 3\nsupported metadata.version 27 to 27\n",
		"finalized eligible.leader.replicas.version 1 to 1\nfinalized skiff.version 1 to 1\nfinalized metadata.version 27 to 27\nepoch ", ts.image().AppliedOffset())
	if got := featuresOf(t, ts, 4); got != want {
		t.Errorf("after an upgrade:\n%s\nwant\n%s", got, want)
	}
}
