package doctor

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

func TestDoctorNamesABrokersDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		img := c.Image()
		b, _ := img.Broker(1)
		ordersBytes := int64(40 << 30)
		check := func(state quorumv1.DirectoryState, freeGiB int64, kind finding.Kind, text string) {
			t.Helper()
			health := &quorumv1.BrokerHealth{Directories: []*quorumv1.DirectoryHealth{{
				Path: "/data", State: state, FreeBytes: freeGiB << 30, TotalBytes: 100 << 30, ReserveBytes: 256 << 20,
				LargestTopics: []*quorumv1.TopicSize{
					{Topic: "__consumer_offsets", SizeBytes: 50 << 30}, {Topic: "orders", SizeBytes: ordersBytes},
				},
			}}}
			var r Report
			(&brokerSurvey{image: img, brokers: []*probedBroker{{Broker: b, health: health}}}).addTo(&r)
			checkCause(t, r.Problems, kind, text)
		}
		check(quorumv1.DirectoryState_DIRECTORY_STATE_OK, 7, "", "")
		check(quorumv1.DirectoryState_DIRECTORY_STATE_OK, 5, finding.Disk,
			"/data of broker 1 is nearly full: 5.0 GiB of 100.0 GiB are free")
		check(quorumv1.DirectoryState_DIRECTORY_STATE_FULL, 0, finding.Disk,
			"orders (40.0 GiB)\nenlarge the disk, or delete old records with `skiff config set topic orders")
		check(quorumv1.DirectoryState_DIRECTORY_STATE_HUNG, 50, finding.Disk, "/data of broker 1 hangs")
		check(quorumv1.DirectoryState_DIRECTORY_STATE_FULL, 50, finding.Disk, "check the inodes (`df -i /data`)")

		c.CreateTopic("orders", 1, 1, map[string]*string{"cleanup.policy": new("compact")})
		img = c.Image()
		check(quorumv1.DirectoryState_DIRECTORY_STATE_FULL, 0, finding.Disk, "retention.ms does not apply to orders")
		ordersBytes = 1 << 20 // deleting the topic would not help
		check(quorumv1.DirectoryState_DIRECTORY_STATE_FULL, 0, finding.Disk,
			"orders (1.0 MiB)\nenlarge the disk, or find out with `du`")
	})
}

func TestDoctorNamesADamagedOrAbsentJournal(t *testing.T) {
	b := &probedBroker{Broker: &fsm.Broker{ID: 1}, health: &quorumv1.BrokerHealth{Directories: []*quorumv1.DirectoryHealth{
		{Path: "/a"}, {Path: "/b", JournalDamage: "a bad frame"}, {Path: "/c", NoJournal: "5 bytes are free"},
	}}}
	notes := b.journalNotes()
	if len(notes) != 2 || !strings.Contains(notes[0].Cause, "/b could not restore all records: a bad frame") ||
		!strings.Contains(notes[1].Cause, "/c: 5 bytes are free") {
		t.Errorf("got the notes %q", notes)
	}
}
