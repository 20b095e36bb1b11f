package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

func TestProgressIsCopiedInPages(t *testing.T) {
	s := New(Limits{}, nil, nil)
	for i := range 10 {
		g := s.group(fmt.Sprint(i))
		for p := range int32(progressOffsetsMax / 4) {
			g.offsets[Partition{"t", p}] = Offset{}
		}
	}
	seen, req := map[string]bool{}, new(Progress)
	for _, want := range []int{4, 4, 2} {
		result := s.Handle(time.Time{}, &machine.Call{Request: req}).Replies[0].Response.(*ProgressResult)
		if len(result.Copied) != want {
			t.Fatalf("a page has %d groups, want %d", len(result.Copied), want)
		}
		for _, g := range result.Copied {
			seen[g.Group] = true
		}
		req = &Progress{Groups: result.Rest}
	}
	if len(seen) != 10 || len(req.Groups) > 0 {
		t.Errorf("copied %v, and %v are left", seen, req.Groups)
	}
}
