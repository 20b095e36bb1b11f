package metadata

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// topic returns an entry that creates a leaderless topic.
func (h *history) topic(name string, id byte) *controllerv1.EntryApplied {
	return h.record(
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: name, TopicId: uuid(id).Bytes()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: uuid(id).Bytes(), Replicas: []int32{1}, EligibleLeaderReplicas: []int32{1},
			Leader: -1, Directories: [][]byte{make([]byte, 16)},
		}}})
}

func (h *history) remove(id byte) *controllerv1.EntryApplied {
	return h.record(&metadatav1.Record{
		Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: uuid(id).Bytes()}},
	})
}

// listener is a subscriber that records topic changes.
type listener struct{ notified []string }

func (l *listener) hear(d *fsm.Delta, img *fsm.Image) {
	var words []string
	for _, t := range d.Topics {
		switch {
		case t.New == nil:
			words = append(words, "-"+t.Name)
		case t.Old == nil:
			words = append(words, "+"+t.Name)
		}
	}
	slices.Sort(words)
	l.notified = append(l.notified, fmt.Sprintf("%d:%s", img.NextOffset(), strings.Join(words, " ")))
}

func (l *listener) want(t *testing.T, notified ...string) {
	t.Helper()
	if !slices.Equal(l.notified, notified) {
		t.Errorf("notified %q, want %q", l.notified, notified)
	}
	l.notified = nil
}

// A subscriber gets the whole image at the start, one delta for each entry, and the difference for a snapshot. It never
// sees a rejected entry.
func TestASubscriberSeesEachChangeOnce(t *testing.T) {
	dir, h, l := t.TempDir(), newHistory(t, 1), &listener{}
	at := func(words string) string { return fmt.Sprintf("%d:%s", h.img.NextOffset(), words) }
	f := openFollower(t, dir, 0)
	f.Subscribe(l.hear)
	f.fatal = func(error) {}
	base := h.img
	if err := f.Snapshot(base); err != nil {
		t.Fatal(err)
	}
	l.want(t, at(""))
	if err := f.Entry(h.topic("one", 21)); err != nil {
		t.Fatal(err)
	}
	l.want(t, at("+one"))
	again := h.record(
		&metadatav1.Record{Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: uuid(21).Bytes()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: "one", TopicId: uuid(22).Bytes()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: uuid(22).Bytes(), Replicas: []int32{1}, EligibleLeaderReplicas: []int32{1},
			Leader: -1, Directories: [][]byte{make([]byte, 16)},
		}}})
	if err := errors.Join(f.Entry(again), f.Entry(again)); err != nil { // the duplicate is ignored
		t.Fatal(err)
	}
	l.want(t, at("+one -one"))
	missed := h.topic("two", 23)
	if err := f.Entry(h.topic("three", 24)); err == nil {
		t.Error("an entry that does not follow is taken")
	}
	l.want(t)
	if err := f.Entry(missed); err != nil {
		t.Fatal(err)
	}
	l.notified = nil
	h.remove(22)
	h.topic("four", 25)
	if err := f.Snapshot(h.img); err != nil {
		t.Fatal(err)
	}
	l.want(t, at("+four +three -one"))
	if err := f.store.close(); err != nil {
		t.Fatal(err)
	}

	next := openFollower(t, dir, 0)
	next.Subscribe(l.hear)
	next.cfg.Source = func(context.Context, *Follower) error { return nil }
	if err := next.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.want(t, at("+four +three +two"))
}

// An image with a digest mismatch must not survive a restart.
func TestADivergedImageIsNeverWritten(t *testing.T) {
	dir, h := t.TempDir(), newHistory(t, 1)
	base := h.img
	f, err := Open(Config{Dir: dir, ImageBytes: 500, Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	f.fatal = func(err error) { t.Error(err) }
	if err := f.Snapshot(base); err != nil {
		t.Fatal(err)
	}
	foreign := newHistory(t, 1)
	foreign.change(7) // makes the controller's digest differ
	before := h.img
	e := h.change(1)
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		t.Fatal(err)
	}
	wrong := foreign.img.Digest().Prefix() ^ before.Digest().Prefix() ^ 1
	envelope.DigestBefore = &wrong
	if e.Envelope, err = fsm.EncodeEnvelope(envelope); err != nil {
		t.Fatal(err)
	}
	if err := f.Entry(e); err != nil {
		t.Fatal(err)
	}
	if f.Alarm() == nil || f.Trusted() {
		t.Fatal("I1: a digest that differs is not noticed")
	}
	for i := range 40 {
		if err := f.Entry(h.change(i)); err != nil {
			t.Fatal(err)
		}
		f.images.Wait()
	}
	images, err := filepath.Glob(filepath.Join(dir, "*"+imageSuffix))
	if err != nil || len(images) != 1 {
		t.Errorf("images %v, want that of the snapshot alone; %v", images, err)
	}
}
