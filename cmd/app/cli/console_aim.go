package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

// This file adds the console's cluster to the commands on its pages. A shell may have another cluster as its default.

// clusterFlags returns the flags that name the finder's cluster, as shell words. It returns nil for the cluster that
// a command finds by itself: that of `skiff up`, or of the container.
func (f *finder) clusterFlags() (flags []string) {
	add := func(name, value string) {
		if value != "" {
			flags = append(flags, "--"+name, advice.ShellQuote(value))
		}
	}
	switch fromEnv := os.Getenv("SKIFF_CONTROLLERS"); {
	case f.profile != "":
		add("profile", f.profile)
	case len(f.bootstrap)+len(f.controllers) > 0:
		add("bootstrap-server", strings.Join(f.bootstrap, ","))
		add("controllers", strings.Join(f.controllers, ","))
		add("command-config", fullPath(f.commandConfig))
	case f.config != "":
		add("config", fullPath(f.config))
		add("command-config", fullPath(f.commandConfig))
	case fromEnv != "" && !f.dataFlag():
		add("controllers", fromEnv)
		add("command-config", fullPath(f.commandConfig))
	case f.data != dataDefault():
		add("data", fullPath(f.data))
	}
	return flags
}

// fullPath returns a path that works in every directory, if there is one.
func fullPath(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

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
