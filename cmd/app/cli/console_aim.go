package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// This file adds the console's cluster to the commands on its pages. A shell may have another cluster as its default.

// namesCluster reports whether a word is a flag with which a command names its own nodes.
func namesCluster(word string) bool {
	return slices.Contains([]string{"--controllers", "--bootstrap-server", "--config", "--data", "--profile"}, word)
}

// aimAt returns a function that adds flags to a command line, unless the command lacks them or names a cluster itself.
func aimAt(flags []string) func(words []string) []string {
	if len(flags) == 0 {
		return nil
	}
	name := strings.TrimPrefix(flags[0], "--")
	accepts := map[string]bool{} // by command path; cobra's own search is not safe for concurrent use
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		accepts[cmd.CommandPath()] = cmd.Flag(name) != nil
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(Command())
	return func(words []string) []string {
		end, path := slices.Index(words, "skiff")+1, "skiff"
		for ; end > 0 && end < len(words) && words[end] != "--" && words[end] != ">"; end++ {
			if _, exists := accepts[path+" "+words[end]]; exists {
				path += " " + words[end]
			}
		}
		if !accepts[path] || slices.ContainsFunc(words[:end], namesCluster) {
			return words
		}
		return slices.Concat(words[:end], flags, words[end:])
	}
}
