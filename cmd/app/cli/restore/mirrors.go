package restore

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/client"
)

// mirroredShown limits the topics in the warning of one mirror.
const mirroredShown = 20

// pausedMirrors returns a warning for each mirror that a restore or a recovery has paused.
func pausedMirrors(img *fsm.Image) (lines []string) {
	for m := range img.Mirrors() {
		var names []string
		for t := range img.TopicMirrors() {
			if t.Mirror == m.Name && !t.Promoted {
				names = append(names, t.Topic)
			}
		}
		list := strings.Join(names[:min(len(names), mirroredShown)], ", ")
		if len(names) > mirroredShown {
			list += ", and more that `skiff topic list` labels"
		}
		if m.Paused {
			lines = append(lines, fmt.Sprintf("mirror %s is paused, because the metadata may be older than a promotion; it keeps %s read-only (%s); once confirmed, %s",
				m.Name, human.Count(len(names), "topic"), cmp.Or(list, "none"), inspect.ResumeMirror(m.Name).Fix))
		}
	}
	return lines
}

// readPausedMirrors asks the active controller, which c must have found.
func readPausedMirrors(ctx context.Context, c *client.Client) []string {
	img, err := c.PublicImage(ctx, c.ActiveController(), nil)
	if img == nil {
		return []string{fmt.Sprintf("cannot list the mirrors, which are all paused now (%v); run `skiff mirror status`", err)}
	}
	return pausedMirrors(img)
}
