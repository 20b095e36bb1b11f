package conformance

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// otherUsers stands for the users that get the same response as the user without rights.
const otherUsers = "*"

// Format returns the text of the golden file. Each distinct response appears once, after the users that got it:
//
//	Heartbeat my-known v0
//		*: {"ErrorCode":30}
//		Group.All Group.Read: {"ErrorCode":25}
func (r Responses) Format() string {
	var b strings.Builder
	for _, probe := range slices.Sorted(maps.Keys(r)) {
		fmt.Fprintf(&b, "%s\n\t%s: %s\n", probe, otherUsers, r[probe]["none"])
		users := map[string][]string{}
		for _, user := range Users() {
			users[r[probe][user]] = append(users[r[probe][user]], user)
		}
		delete(users, r[probe]["none"])
		for _, response := range slices.Sorted(maps.Keys(users)) {
			fmt.Fprintf(&b, "\t%s: %s\n", strings.Join(users[response], " "), response)
		}
	}
	return b.String()
}

// ParseResponses reads the output of [Responses.Format].
func ParseResponses(golden string) Responses {
	all, current := Responses{}, map[string]string{}
	for line := range strings.Lines(golden) {
		label, response, isResponse := strings.Cut(strings.TrimSpace(line), ": ")
		if !isResponse {
			current = map[string]string{}
			all[label] = current
			continue
		}
		users := strings.Fields(label)
		if label == otherUsers {
			users = Users()
		}
		for _, user := range users {
			current[user] = response
		}
	}
	return all
}
