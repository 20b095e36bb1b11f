// Package principal names the users and nodes at the other end of a connection.
//
// A user is a [Principal], spelled as in Kafka's ACLs. The principal of a certificate is its subject as Java prints it,
// shortened by [Rules]. A node is a [Node], which its certificate names in a URI. The package does no I/O and verifies
// no certificates.
package principal

import (
	"fmt"
	"strings"
)

// Principal is an authenticated user, such as User:alice or User:CN=admin.
type Principal struct {
	// Type is "User" for every principal that Skiff authenticates.
	Type string
	Name string
}

// Anonymous is the principal of a connection without authentication.
var Anonymous = User("ANONYMOUS")

// User returns the principal User:name.
func User(name string) Principal { return Principal{Type: "User", Name: name} }

// String returns Type:Name, the form that ACLs and super.users use.
func (p Principal) String() string { return p.Type + ":" + p.Name }

// Parse reads Type:Name. The name may contain further colons.
func Parse(text string) (Principal, error) {
	kind, name, _ := strings.Cut(text, ":")
	if kind == "" || name == "" {
		return Principal{}, fmt.Errorf("principal %q is not Type:Name, such as User:alice", text)
	}
	return Principal{Type: kind, Name: name}, nil
}

// ParseSuperUsers splits the value of super.users into principals of the form Type:Name. The separator is a semicolon,
// because distinguished names contain commas.
func ParseSuperUsers(text string) ([]string, error) {
	var users []string
	for item := range strings.SplitSeq(text, ";") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		if _, err := Parse(item); err != nil {
			return nil, err
		}
		users = append(users, item)
	}
	return users, nil
}
