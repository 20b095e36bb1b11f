package operations

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

const deniedName = "User:CN=eve"

var (
	// nextLevel is the argument of `skiff feature upgrade`.
	nextLevel = fmt.Sprintf("%s=%d", fsm.FeatureVersion, fsm.NewestLevel+1)
	// oldRange is how a refusal describes the previous build.
	oldRange = fmt.Sprintf("supports %s from %d to %d, not %d",
		fsm.FeatureVersion, fsm.FirstLevel, fsm.NewestLevel, fsm.NewestLevel+1)
)

// checkRefusals requests everything that must wait for the end of the upgrade. Either build may be the active
// controller.
func (u *rollingUpgrade) checkRefusals() {
	var old []string
	for _, n := range u.Nodes() {
		if u.builds[n.Name] == u.previous {
			old = append(old, fmt.Sprint(n.ID))
		}
	}
	oldVoter := slices.ContainsFunc([]string{"c1", "c2", "c3"}, func(name string) bool { return u.builds[name] == u.previous })
	if len(old) > 0 {
		u.mustRefuse(func(text string) bool {
			return namesOldNodes(text, old) || oldVoter && strings.Contains(text, "this controller "+oldRange)
		}, "feature", "upgrade", nextLevel)
	}
	if !oldVoter { // a denial is new only for the made-up build
		u.mustRefuse(func(text string) bool {
			return strings.Contains(text, "skiff feature upgrade "+nextLevel)
		}, "pki", "deny", deniedName)
	}
}

// mustRefuse checks that a command fails as expected. It retries after other errors, such as a timeout.
func (c *mixedCluster) mustRefuse(expected func(text string) bool, args ...string) {
	c.t.Helper()
	harness.Eventually(c.t, patience, "the expected refusal", func() error {
		out, err := c.Skiff(args...)
		if err == nil {
			c.t.Fatalf("%v was not refused: %s", args, out)
		}
		if expected(err.Error()) {
			return nil
		}
		return err
	})
}

var oldNode = regexp.MustCompile(`(?:node|broker) (\d+) runs a build that ` + oldRange)

// namesOldNodes reports whether a refusal names exactly these node ids, each with its build.
func namesOldNodes(refusal string, ids []string) bool {
	var named []string
	for _, match := range oldNode.FindAllStringSubmatch(refusal, -1) {
		named = append(named, match[1])
	}
	return slices.Equal(named, ids)
}

func TestRefusalMustNameExactlyTheOldNodes(t *testing.T) {
	build := " runs a build that " + oldRange + "; "
	for refusal, want := range map[string]bool{
		"quorum node 101" + build + "broker 2" + build:                      true,
		"quorum node 101" + build:                                           false,
		"quorum node 101" + build + "broker 2" + build + "broker 3" + build: false,
		"this controller " + oldRange:                                       false,
	} {
		if got := namesOldNodes(refusal, []string{"101", "2"}); got != want {
			t.Errorf("%q: got %t, want %t", refusal, got, want)
		}
	}
}
