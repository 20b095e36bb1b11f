package membership

import (
	"fmt"
	"strings"
	"testing"
)

// parse is the inverse of format. Healthy members are ready.
func parse(text string) State {
	var s State
	for i, word := range strings.Fields(text) {
		m := Member{
			ID: ID{NodeID: int32(word[0] - '0')}, Role: Role(strings.IndexByte("jlv", word[1])),
			Leader: strings.Contains(word, "*"), Leaving: strings.Contains(word, "-"), Healthy: !strings.Contains(word, "!"),
		}
		m.Directory[0], m.Ready = byte(i+1), m.Healthy
		s.Members = append(s.Members, m)
	}
	return s
}

func TestOrderOfSteps(t *testing.T) {
	for state, want := range map[string]string{
		"1v* 2v 3v":       "",
		"1v* 2v 3v 4j":    "add_learner 4, promote 4",
		"1v* 2v 3v-! 3j":  "add_learner 3, remove 3, promote 3",
		"1v* 2v 3v- 3j":   "add_learner 3, promote 3, remove 3",
		"1v*- 1j":         "add_learner 1, promote 1, transfer_leadership 1, remove 1",
		"1v*- 2v- 3v":     "remove 2, transfer_leadership 3, remove 1",
		"1v* 2v 3v 3l-":   "remove 3",
		"1v* 2v! 3v-! 3j": "",
		"1v* 2v- 3v!":     "",
		"1v* 2v- 3v-! 3l": "remove 3, promote 3, remove 2",
	} {
		var got []string
		steps, _ := Forecast(parse(state))
		for _, step := range steps {
			got = append(got, fmt.Sprint(step.Action, " ", step.Member.NodeID))
		}
		if got := strings.Join(got, ", "); got != want {
			t.Errorf("%s: got %q, want %q", state, got, want)
		}
	}
}

func TestNextWaits(t *testing.T) {
	for why, s := range map[string]State{
		"an entry is in flight":      {Members: parse("1v* 2v 3l").Members, Uncommitted: true},
		"the replacement has failed": parse("1v* 2v 3v-! 3l!"),
	} {
		if step := Next(s); step.Action != Wait {
			t.Errorf("%s: got %s", why, step.Action)
		}
	}
}

func TestCheckRemoval(t *testing.T) {
	for _, c := range []struct {
		state  string
		accept bool
		want   string
	}{
		{"1v* 2v 3v", false, "--accept-no-margin"},
		{"1v* 2v 3v", true, "<nil>"},
		{"1v* 2v 3v!", false, "<nil>"},
		{"1v* 2v! 3v", true, "1 of 2 voters would be healthy and 2 are needed"},
		{"1v* 2v 3v 4v 5v", false, "<nil>"},
		{"1v* 2v 3v 4v- 5v-", false, "--accept-no-margin"},
		{"1v* 2v! 3l", false, "<nil>"},
		{"1v*- 3v 4l", true, "no voter"},
	} {
		if got := fmt.Sprint(parse(c.state).CheckRemoval(3, c.accept)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.state, got, c.want)
		}
	}
}
