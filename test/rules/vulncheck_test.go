package rules_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// .ci/vulncheck must fail on every error except an unreachable database, which it only reports.
func TestVulnerabilitiesFailTheBuild(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: runs a script")
	}
	for name, c := range map[string]struct {
		script string // a fake govulncheck
		code   int
		says   string
	}{
		"a finding":       {script: "echo 'Vulnerability #1: GO-1'; exit 3", code: 3, says: "GO-1"},
		"no finding":      {script: "echo 'No vulnerabilities found.'", says: "No vulnerabilities found."},
		"no database":     {script: "echo 'govulncheck: fetching vulnerabilities: dial tcp' >&2; exit 1", says: "NOT CHECKED"},
		"another failure": {script: "echo 'govulncheck: loading packages: no such package' >&2; exit 1", code: 1, says: "loading packages"},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "govulncheck"), []byte("#!/bin/sh\n"+c.script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(root + "/.ci/vulncheck")
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		code := 0
		if exit := new(exec.ExitError); errors.As(err, &exit) {
			code = exit.ExitCode()
		} else if err != nil {
			t.Fatal(err)
		}
		if code != c.code || !strings.Contains(string(out), c.says) {
			t.Errorf("%s: exit code %d, want %d, and %q:\n%s", name, code, c.code, c.says, out)
		}
	}
}
