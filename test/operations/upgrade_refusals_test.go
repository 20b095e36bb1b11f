package operations

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

const (
	// raiseCommand is the next step that a refused denial must name.
	raiseCommand = "skiff feature upgrade skiff.version=3"
	deniedName   = "User:CN=eve"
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
	if len(old) > 0 {
		u.mustRefuse(func(text string) bool { return namesOldNodes(text, old) }, "feature", "upgrade", "skiff.version=3")
	}
	u.mustRefuse(func(text string) bool { return strings.Contains(text, raiseCommand) }, "pki", "deny", deniedName)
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

var oldNode = regexp.MustCompile(`(?:node|broker) (\d+) runs a build that supports skiff.version from 1 to 2, not 3`)

// namesOldNodes reports whether a refusal names exactly these node ids, each with its build.
func namesOldNodes(refusal string, ids []string) bool {
	var named []string
	for _, match := range oldNode.FindAllStringSubmatch(refusal, -1) {
		named = append(named, match[1])
	}
	return slices.Equal(named, ids)
}

func TestRefusalMustNameExactlyTheOldNodes(t *testing.T) {
	const build = " runs a build that supports skiff.version from 1 to 2, not 3; "
	for refusal, want := range map[string]bool{
		"quorum node 101" + build + "broker 2" + build:                      true,
		"quorum node 101" + build:                                           false,
		"quorum node 101" + build + "broker 2" + build + "broker 3" + build: false,
		"this controller supports skiff.version from 1 to 2, not 3":         false,
	} {
		if got := namesOldNodes(refusal, []string{"101", "2"}); got != want {
			t.Errorf("%q: got %t, want %t", refusal, got, want)
		}
	}
}
