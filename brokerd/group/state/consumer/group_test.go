package consumer

import (
	"math/rand/v2"
	"testing"
)

func TestIsResolvedFollowsRecordsInAnyOrder(t *testing.T) {
	g, rnd := New("g"), rand.New(rand.NewPCG(1, 2))
	for i := range 2000 {
		regex, id := string(rune('a'+rnd.IntN(3))), string(rune('m'+rnd.IntN(3)))
		g.set([]change{
			{profileKey, id, &profile{regex: regex}}, {kind: profileKey, name: id},
			{resolutionKey, regex, &resolution{}}, {kind: resolutionKey, name: regex},
		}[rnd.IntN(4)])
		want := true
		for regex := range g.regexes {
			want = want && g.resolved[regex] != nil
		}
		if g.IsResolved() != want {
			t.Fatalf("after record %d, IsResolved is not %t", i, want)
		}
	}
}
