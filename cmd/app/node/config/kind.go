package config

import (
	"fmt"
	"math"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// kind is the type of a value: a validator, and a description for error messages.
type kind struct {
	want string
	ok   func(string) bool
	// typ is the type that DescribeConfigs reports. The default is a string.
	typ topicconfig.Type
	// words are the valid values, if there is a fixed set.
	words []string
}

// integer accepts integers in the range [least, most].
func integer(least, most int64) kind {
	want, typ := fmt.Sprintf("a whole number from %d to %d", least, most), topicconfig.TypeInt
	if most == math.MaxInt64 {
		want, typ = fmt.Sprintf("a whole number of at least %d", least), topicconfig.TypeLong
	}
	return kind{want: want, typ: typ, ok: func(s string) bool {
		n, err := strconv.ParseInt(s, 10, 64)
		return err == nil && n >= least && n <= most
	}}
}

// number accepts floating-point numbers in the range [least, most].
func number(want string, least, most float64) kind {
	return kind{want: want, ok: func(s string) bool {
		n, err := strconv.ParseFloat(s, 64)
		return err == nil && n >= least && n <= most
	}}
}

// oneOf accepts the given words, ignoring case.
func oneOf(words ...string) kind {
	return kind{want: "one of " + strings.Join(words, ", "), words: words, ok: func(s string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, s) })
	}}
}

// rolesOf accepts a list of Kafka's process roles.
var rolesOf = kind{want: "broker or controller", typ: topicconfig.TypeList, ok: func(s string) bool {
	list := SplitList(s)
	for _, role := range list {
		if role != "broker" && role != "controller" {
			return false
		}
	}
	return len(list) > 0
}}

var (
	boolean  = kind{want: "one of true, false", typ: topicconfig.TypeBoolean, ok: oneOf("true", "false").ok}
	anyText  = kind{want: "text", ok: func(string) bool { return true }}
	someText = kind{want: "a non-empty string", ok: func(s string) bool { return s != "" }}
	anyList  = kind{want: "a comma-separated list", typ: topicconfig.TypeList, ok: func(string) bool { return true }}

	ratio  = number("a number from 0 to 1", 0, 1)
	amount = number("a number of at least 1", 1, math.MaxFloat64)

	policyList = kind{want: "delete, compact, both separated by a comma, or an empty value", ok: func(s string) bool {
		list := SplitList(s)
		return !slices.ContainsFunc(list, func(word string) bool { return word != "compact" && word != "delete" })
	}}
	topicList = kind{want: "topic names separated by commas", ok: func(s string) bool {
		return topicconfig.ValidateServer(topicconfig.BalanceExcludedTopics, s) == nil
	}}
	pattern = kind{want: "a regular expression (https://golang.org/s/re2syntax)", ok: func(s string) bool {
		_, err := CompilePattern(s)
		return err == nil
	}}
	listenerList = kind{want: "a list of NAME://host:port", typ: topicconfig.TypeList, ok: func(s string) bool {
		list, err := ParseListeners(s)
		return err == nil && len(list) > 0
	}}
	addressList = kind{want: "a list of host:port", typ: topicconfig.TypeList, ok: func(s string) bool {
		for _, a := range SplitList(s) {
			if !isAddress(a) {
				return false
			}
		}
		return true
	}}
	peerList = kind{want: "a list of id@host:port", typ: topicconfig.TypeList, ok: func(s string) bool {
		_, err := ParsePeers(s)
		return err == nil
	}}
	protocolMap = kind{want: "a list of NAME:PROTOCOL, where PROTOCOL is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
		ok: func(s string) bool {
			_, err := ParseProtocols(s)
			return err == nil
		}}
)

// CompilePattern compiles a regular expression that is anchored at both ends.
func CompilePattern(s string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(s); err != nil {
		return nil, err // checked first, because "a)(b" would become valid inside the parentheses below
	}
	return regexp.Compile(`\A(?:` + s + `)\z`)
}

// SplitList splits at commas and drops white space and empty items, as Kafka does.
func SplitList(s string) []string {
	var list []string
	for item := range strings.SplitSeq(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			list = append(list, item)
		}
	}
	return list
}

// isAddress reports whether s is host:port with a port from 0 to 65535.
func isAddress(s string) bool {
	_, port, err := net.SplitHostPort(s)
	if err != nil {
		return false
	}
	_, err = strconv.ParseUint(port, 10, 16)
	return err == nil
}

// ParsePeers parses a comma-separated list of id@host:port.
func ParsePeers(s string) (map[int32]string, error) {
	peers := make(map[int32]string)
	for _, item := range SplitList(s) {
		id, address, found := strings.Cut(item, "@")
		n, err := strconv.ParseInt(id, 10, 32)
		if !found || err != nil || n < 0 || !isAddress(address) {
			return nil, fmt.Errorf("peer %q is not id@host:port", item)
		}
		if _, twice := peers[int32(n)]; twice {
			return nil, fmt.Errorf("peer %d is given twice", n)
		}
		peers[int32(n)] = address
	}
	return peers, nil
}
