package records

import (
	"slices"
	"testing"
)

func TestCommitsFindsEachDoctoredAnswer(t *testing.T) {
	for name, c := range map[string]struct {
		told map[int32]int64
		want []Kind
	}{
		"the same":             {map[int32]int64{0: 10, 1: 20}, nil},
		"further":              {map[int32]int64{0: 11, 1: 20, 2: 5}, nil},
		"one went back":        {map[int32]int64{0: 9, 1: 20}, []Kind{WentBack}},
		"one is gone":          {map[int32]int64{1: 20}, []Kind{Lost}},
		"back to where it was": {map[int32]int64{0: 10, 1: 15}, []Kind{WentBack}},
	} {
		t.Run(name, func(t *testing.T) {
			commits := NewCommits()
			commits.Answered(0, 10)
			commits.Answered(1, 15)
			early := commits.Floor()
			commits.Fetched(early, map[int32]int64{0: 10, 1: 20}) // the response to this commit was lost
			commits.Fetched(early, map[int32]int64{0: 10, 1: 15}) // requested before that commit
			commits.Fetched(commits.Floor(), c.told)
			if got := kinds(commits.Violations()); !slices.Equal(got, c.want) {
				t.Fatalf("violations %v, want %v", commits.Violations(), c.want)
			}
		})
	}
}
