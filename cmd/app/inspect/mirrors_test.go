package inspect

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// mirrorOf sums up the mirror old. Brokers 1 and 2 lead one of its two partitions each, and send these reports.
func mirrorOf(t *testing.T, change func(*quorumv1.HealthReport), texts ...string) Mirror {
	t.Helper()
	file, err := os.Open("../../../fsm/testdata/golden/10-full.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	img, err := fsm.ReadSnapshot(file)
	if err != nil {
		t.Fatal(err)
	}
	topic, _ := img.TopicByName("copy")
	second := &metadatav1.Partition{TopicId: topic.ID().Bytes(), PartitionId: 1, Replicas: []int32{2}, Isr: []int32{2}, Leader: 2}
	batch := &metadatav1.Batch{Records: []*metadatav1.Record{{Kind: &metadatav1.Record_Partition{Partition: second}}}}
	if img, err = fsm.Advance(img, []*metadatav1.Batch{batch}, img.ControllerEpoch()); err != nil {
		t.Fatal(err)
	}
	reports := map[int32]*quorumv1.HealthReport{}
	for i, text := range texts {
		b, _ := img.Broker(int32(i + 1))
		h := &quorumv1.BrokerHealth{}
		if err := prototext.Unmarshal(fmt.Appendf(nil, `broker_epoch: %d mirrors {name: "old" %s}`, b.Epoch, text), h); err != nil {
			t.Fatal(err)
		}
		reports[b.ID] = &quorumv1.HealthReport{Health: h}
	}
	if change != nil {
		change(reports[2])
	}
	return Mirrors(img, reports)[0]
}

func known[T any](value *T) string {
	if value == nil {
		return "?"
	}
	return fmt.Sprint(*value)
}

func TestAMirrorsLagIsZeroOnlyIfNothingIsLeft(t *testing.T) {
	const (
		done   = "copying: 1 size_bytes: 100 lag_ms: 500"
		behind = "copying: 1 size_bytes: 200 lag_ms: 9000 lag_records: 7 lag_bytes: 100 bytes_per_second: 10"
		silent = "{2 1 0 0 1} ? s, ? records, ? done, ? s left"
	)
	for name, c := range map[string]struct {
		reports []string
		change  func(*quorumv1.HealthReport)
		want    string
	}{
		"caught up":        {[]string{done, done}, nil, "{2 2 0 0 0} 0.5 s, 0 records, 1 done, 0 s left"},
		"behind":           {[]string{done, behind}, nil, "{2 2 0 0 0} 9 s, 7 records, 0.75 done, 10 s left"},
		"a former leader":  {[]string{done, done, behind}, nil, "{2 2 0 0 0} 0.5 s, 0 records, 1 done, 0 s left"},
		"a new leader":     {[]string{"copying: 2", ""}, nil, silent},
		"no report":        {[]string{done}, nil, silent},
		"an old report":    {[]string{done, done}, func(r *quorumv1.HealthReport) { r.AgeMs = 60_000 }, silent},
		"a former process": {[]string{done, done}, func(r *quorumv1.HealthReport) { r.Health.BrokerEpoch-- }, silent},
		"not measured":     {[]string{done, "waiting: 1 unmeasured: 1"}, nil, "{2 1 1 0 0} ? s, ? records, ? done, ? s left"},
		"stopped":          {[]string{done, "stopped: 1 lag_ms: 9000"}, nil, "{2 1 0 1 0} 9 s, ? records, ? done, ? s left"},
		"source down": {
			[]string{done, "waiting: 1 lag_ms: 9000 problems {cause: MIRROR_CAUSE_SOURCE}"}, nil,
			"{2 1 1 0 0} 9 s, ? records, ? done, ? s left",
		},
	} {
		m := mirrorOf(t, c.change, c.reports...)
		got := fmt.Sprintf("%v %s s, %s records, %s done, %s s left",
			m.Partitions, known(m.LagSeconds), known(m.LagRecords), known(m.Progress), known(m.RemainingSeconds))
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestAProblemOfTheWholeSourceNamesTheBroker(t *testing.T) {
	const failing = `contact_age_ms: 60000 problems {cause: MIRROR_CAUSE_SOURCE partitions: 1 duration_ms: 60000}`
	for other, lost := range map[string]bool{"contact_age_ms: 100": false, "contact_age_ms: 60000": true} {
		p := mirrorOf(t, nil, other, failing).Problems[0]
		if !strings.HasPrefix(p.Text, "broker 2: ") || strings.Contains(p.Fix, "--source-lost") != lost {
			t.Errorf("beside %s: %s; %s", other, p.Text, p.Fix)
		}
	}
}

// The source chooses the topic's name, so it must not become a flag or match other topics.
func TestEveryCauseOfAMirrorHasANextCommand(t *testing.T) {
	var notes []string
	for cause := 1; cause < len(quorumv1.MirrorCause_name); cause++ {
		const report = `problems {cause: %d topic: "--a.b" partitions: 1 partition_id: %d detail: "detail %[2]d"}`
		list := mirrorOf(t, nil, fmt.Sprintf(report, cause, 1), fmt.Sprintf(report, cause, 0)).Problems
		p := list[0]
		if len(list) != 1 || !strings.HasPrefix(p.Text, "--a.b-0 and 1 more partition: ") ||
			!strings.HasSuffix(p.Text, "(detail 0)") || len(p.Command) == 0 || len(p.Brokers) != 2 {
			t.Errorf("%s: %+v", p.Code, list)
		}
		if at := slices.Index(p.Command, "--a.b"); at >= 0 && p.Command[at-1] != "--" ||
			p.Code == "diverged" && !slices.Contains(p.Command, "[-]-a[.]b") {
			t.Errorf("%s: the command is %s", p.Code, p.Command)
		}
		if p.Note {
			notes = append(notes, p.Code)
		}
	}
	if want := []string{"skipped", "open_transaction", "group_on_both_sides"}; !slices.Equal(notes, want) {
		t.Errorf("the notes are %q, want %q", notes, want)
	}
}
