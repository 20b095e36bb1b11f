package history

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// mirrorChanges describes the changes of mirrors and of mirrored topics. A topic's history also has the changes of the
// mirror that it follows, because a pause explains why it got no records.
func mirrorChanges(d *fsm.Delta, before, after *fsm.Image, f Filter) (list []*quorumv1.HistoryChange) {
	for _, name := range d.Mirrors {
		if f.all() || f.Topic != "" && after.MirrorOf(f.Topic) == name {
			c := &quorumv1.HistoryChange{
				Kind: "mirror", Subject: name, Before: textOf(before.Mirror(name)), After: textOf(after.Mirror(name)),
			}
			c.Text = fmt.Sprintf("mirror %s: %s -> %s", name, orNone(c.GetBefore()), orNone(c.GetAfter()))
			list = append(list, c)
		}
	}
	for _, name := range d.TopicMirrors {
		// The record only disappears with its topic or its mirror, which have their own line.
		if t, ok := after.TopicMirror(name); ok && (f.all() || f.Topic == name) {
			list = append(list, &quorumv1.HistoryChange{
				Kind: "mirrored topic", Subject: name, Before: textOf(before.TopicMirror(name)), After: t.String(),
				Text: fmt.Sprintf("topic %s: %s", name, t),
			})
		}
	}
	return list
}

func textOf[V fmt.Stringer](value V, exists bool) string {
	if !exists {
		return ""
	}
	return value.String()
}
