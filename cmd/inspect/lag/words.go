package lag

import (
	"strings"

	"github.com/skiffmq/skiff/cmd/advice"
	"github.com/skiffmq/skiff/cmd/human"
)

// Command returns a command line for the group, such as "skiff group describe billing --watch".
func (g Group) Command(verb, flags string) string {
	words := []string{"skiff", verb, advice.ShellQuote(g.Group), flags}
	if strings.HasPrefix(g.Group, "-") {
		words = []string{"skiff", strings.TrimSpace(verb + " " + flags), "--", advice.ShellQuote(g.Group)}
	}
	return strings.TrimSpace(strings.Join(words, " "))
}

func partitionNames(list []*Offset) string {
	names := make([]string, len(list))
	for i, o := range list {
		names[i] = o.Name()
	}
	return human.List(names)
}
