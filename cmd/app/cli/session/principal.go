package session

import (
	"fmt"
	"io"
	"strings"
)

// WarnOfPrincipalType warns of an ACL that matches no client, such as a Deny for "user:bob". Kafka accepts any type, so
// it is not an error.
func WarnOfPrincipalType(w io.Writer, principal string) {
	if kind, name, ok := strings.Cut(principal, ":"); ok && kind != "User" {
		fmt.Fprintf(w, "warning: %q matches no client, because every principal starts with \"User:\"; did you mean User:%s?\n", principal, name)
	}
}

// WarnOfUserPrefix warns of a principal in the place of a user name.
func WarnOfUserPrefix(w io.Writer, user string) {
	if name, ok := strings.CutPrefix(user, "User:"); ok {
		fmt.Fprintf(w, "warning: %q is not the user %q; leave out \"User:\" in this command\n", user, name)
	}
}
