package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// generateDocs writes completions, configuration files and man pages to the work directory. They come from the binary's
// own output, so they cannot become outdated.
func (r *release) generateDocs() error {
	for _, shell := range []string{"bash", "zsh", "fish"} {
		script, err := r.skiff("completion", shell)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(r.work, "completion."+shell), script, 0o644); err != nil {
			return err
		}
	}
	for _, daemon := range []string{"quorumd", "brokerd"} {
		if err := r.generateConfig(daemon); err != nil {
			return err
		}
	}
	return r.generateManPages(nil, "Kafka-compatible cluster with its own Raft quorum")
}

// skiff runs the binary for this machine with an empty environment.
func (r *release) skiff(args ...string) ([]byte, error) {
	binary, err := r.binary(runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(binary, args...)
	cmd.Env = []string{}
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("run %v: %w", cmd.Args, err)
	}
	return out, nil
}

// generateConfig appends all keys that linux/DAEMON.yaml does not set, as comments with their defaults.
func (r *release) generateConfig(daemon string) error {
	source := filepath.Join("linux", daemon+".yaml")
	text, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	out, err := r.skiff("config", "print", daemon, "--config", source, "-o", "json")
	if err != nil {
		return err
	}
	var keys []struct{ Key, Value, Source, Doc string }
	if err := json.Unmarshal(out, &keys); err != nil {
		return err
	}
	for _, k := range keys {
		if k.Source == "default" {
			text = fmt.Appendf(text, "\n# %s\n#%s\n", k.Doc, strings.TrimSpace(k.Key+": "+k.Value))
		}
	}
	return os.WriteFile(filepath.Join(r.work, daemon+".yaml"), text, 0o644)
}

var (
	helpHeading = regexp.MustCompile(`^[A-Z][A-Za-z ]{1,40}:$`)
	escapeRoff  = strings.NewReplacer(`\`, `\e`, "-", `\-`)
)

// generateManPages converts the --help of a command and of all its subcommands.
func (r *release) generateManPages(command []string, summary string) error {
	help, err := r.skiff(slices.Concat(command, []string{"--help"})...)
	if err != nil {
		return err
	}
	name := strings.Join(slices.Concat([]string{"skiff"}, command), "-")
	page := fmt.Appendf(nil, ".TH %s 1 %s \"Skiff %s\"\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n",
		strings.ToUpper(name), r.time.Format(time.DateOnly), r.version, name, escapeRoff.Replace(summary))
	for line := range strings.SplitSeq(string(help), "\n") {
		switch {
		case helpHeading.MatchString(line):
			page = fmt.Appendf(page, ".SH %s\n.nf\n", strings.ToUpper(strings.TrimSuffix(line, ":")))
		case line == "":
			page = append(page, ".PP\n"...)
		default:
			page = fmt.Appendf(page, "\\&%s\n", escapeRoff.Replace(line))
		}
	}
	if page, err = compress(page); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(r.work, name+".1.gz"), page, 0o644); err != nil {
		return err
	}
	// The completions of `skiff help COMMAND` are its subcommands, one "name<TAB>summary" per line.
	subcommands, err := r.skiff(slices.Concat([]string{"__complete", "help"}, command, []string{""})...)
	if err != nil {
		return err
	}
	for line := range strings.SplitSeq(string(subcommands), "\n") {
		if sub, summary, ok := strings.Cut(line, "\t"); ok && sub != "help" {
			if err := r.generateManPages(slices.Concat(command, []string{sub}), summary); err != nil {
				return err
			}
		}
	}
	return nil
}
