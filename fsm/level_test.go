package fsm

import (
	"errors"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// No real enum value has a level yet, so this test uses its own table.
func TestEnumValueAboveTheLevelIsFound(t *testing.T) {
	const fenced = "metadata.v1.BROKER_HOLD_FENCED"
	for hold, want := range map[metadatav1.BrokerHold]protoreflect.FullName{
		metadatav1.BrokerHold_BROKER_HOLD_DRAINED: "", metadatav1.BrokerHold_BROKER_HOLD_FENCED: fenced,
	} {
		b := &metadatav1.Batch{
			Records: []record{{
				Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{Hold: hold}},
			}, topicRecord("a", uuid(1))},
		}
		got := findAbove(b.ProtoReflect(), map[protoreflect.FullName]int32{fenced: FirstLevel + 1}, FirstLevel)
		if got != want {
			t.Errorf("%s: found %q, want %q", hold, got, want)
		}
	}
}

func TestFirstImageHasTheLevel(t *testing.T) {
	NewestLevel++
	defer func() { NewestLevel-- }()
	for level := FirstLevel; level <= NewestLevel; level++ {
		img, err := Genesis(&metadatav1.LineageStarted{
			ClusterId: uuid(1).String(), Lineage: LineageID{Number: 1, UUID: uuid(2)}.Proto(),
			NextMetadataOffset: 1, Level: level,
		})
		if err != nil {
			t.Fatal(err)
		}
		mustBeSound(t, img)
		if got := img.header().GetFeatureLevel(); img.Level() != level || got != level {
			t.Errorf("the image has level %d and its snapshot %d, want %d", img.Level(), got, level)
		}
	}
}

func TestLevelAboveThisBuildDoesNotFold(t *testing.T) {
	raise := &metadatav1.Record{Kind: &metadatav1.Record_FeatureLevel{
		FeatureLevel: &metadatav1.FeatureLevel{Name: FeatureVersion, Level: NewestLevel + 1},
	}}
	_, err := Advance(newWorld(t).img, []*metadatav1.Batch{{Records: []record{raise}}}, 1)
	if err == nil || !strings.Contains(err.Error(), "but this build supports up to") {
		t.Errorf("got %v", err)
	}
}

func TestSnapshotOfADevelopmentBuildIsRefused(t *testing.T) {
	stream, err := os.ReadFile("testdata/development-build.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	for name, read := range readers {
		if err := read(stream); !errors.Is(err, ErrDevelopmentBuild) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
