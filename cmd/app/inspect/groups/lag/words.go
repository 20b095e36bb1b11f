package lag

import (
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// Command returns a command for the group, such as "skiff group describe billing --watch".
func (g Group) Command(verb, flags string) advice.Args { return advice.Command(verb, g.Group, flags) }

func partitionNames(list []*Offset) string {
	names := make([]string, len(list))
	for i, o := range list {
		names[i] = o.Name()
	}
	return human.List(names)
}
