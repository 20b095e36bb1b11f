// Package principal names the users and nodes at the other end of a connection.
//
// A user is a [Principal], spelled as in Kafka's ACLs. The principal of a certificate is its subject as Java prints it,
// shortened by [Rules]. A node is a [Node], which its certificate names in a URI. The package does no I/O and verifies
// no certificates.
package principal

import (
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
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

// keywords are the attribute types that RFC 2253 writes by name.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
	"2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// attributeSET is a relative distinguished name. Package asn1 decodes a type with this suffix as a SET.
type attributeSET []attribute

// DistinguishedName formats the DER-encoded subject of a certificate as Java's X500Principal.getName does (RFC 2253),
// so that ACLs written for Kafka match. Go's pkix.Name.String reorders the attributes and knows other keywords.
func DistinguishedName(rawSubject []byte) (string, error) {
	var sequence []attributeSET
	rest, err := asn1.Unmarshal(rawSubject, &sequence)
	if err != nil {
		return "", fmt.Errorf("decode the certificate's subject: %w", err)
	}
	if len(rest) > 0 {
		return "", errors.New("decode the certificate's subject: trailing data")
	}
	var names []string
	for _, set := range slices.Backward(sequence) {
		var parts []string
		for _, a := range set {
			parts = append(parts, a.format())
		}
		names = append(names, strings.Join(parts, "+"))
	}
	return strings.Join(names, ","), nil
}

// format returns KEYWORD=text. An unknown type, or a value that is not a string, is written in hex.
func (a attribute) format() string {
	keyword, known := keywords[a.Type.String()]
	if !known {
		return fmt.Sprintf("%s=#%x", a.Type, a.Value.FullBytes)
	}
	var text string
	if _, err := asn1.Unmarshal(a.Value.FullBytes, &text); err != nil || a.Value.Tag == asn1.TagNumericString {
		return fmt.Sprintf("%s=#%x", keyword, a.Value.FullBytes)
	}
	return keyword + "=" + escape(text)
}

// escape quotes the characters that would let one value look like several, and white space at either end.
func escape(text string) string {
	const blank = " \r"
	start, end := len(text)-len(strings.TrimLeft(text, blank)), len(strings.TrimRight(text, blank))
	var b strings.Builder
	for i, c := range []byte(text) {
		switch {
		case c == 0:
			b.WriteString(`\00`)
			continue
		case i < start || i >= end || strings.IndexByte(`,=+<>#;"\`, c) >= 0:
			b.WriteByte('\\')
		}
		b.WriteByte(c)
	}
	return b.String()
}
