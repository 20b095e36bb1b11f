package config

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

// A secret is loaded, but appears neither in printed values nor in errors.
func TestSecretsAreNotPrinted(t *testing.T) {
	path := write(t, "server.properties",
		"node.id=1\nlog.dirs=/d\ncontroller.quorum.bootstrap.servers=a:1\ndelegation.token.secret.key=hush\n")
	q, err := LoadQuorum(fromFile(path))
	if err != nil {
		t.Fatal(err)
	}
	if q.Tokens.SecretKey != "hush" {
		t.Errorf("the key is %q", q.Tokens.SecretKey)
	}
	v, err := Load(RoleQuorum, fromFile(path))
	if err != nil {
		t.Fatal(err)
	}
	for _, value := range v.All() {
		if strings.Contains(value.Shown(), "hush") {
			t.Errorf("%s is shown", value.Key.Name)
		}
	}
	if err := v.problem("delegation.token.secret.key", "", "wrong"); strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
	for _, value := range v.All() {
		if value.Key.Name == "node.id" && value.Shown() != "1" {
			t.Error("a value that is not secret was hidden")
		}
	}
}

// KEY.file works in every source, and a secret on the command line causes a warning.
func TestSecretsAreReadFromFiles(t *testing.T) {
	const base, key = "node.id=1\nlog.dirs=/d\ncontroller.quorum.bootstrap.servers=a:1\n", "delegation.token.secret.key"
	secret := write(t, "secret", "hush\n")
	flag := func(key, value string) Input {
		in := fromFile(write(t, "server.properties", base))
		in.Flags = []Setting{{Key: key, Value: value, Source: Source{Kind: SourceFlag, Name: "--set " + key}}}
		return in
	}
	env := fromFile(write(t, "server.properties", base))
	env.Env = []string{"SKIFF_DELEGATION_TOKEN_SECRET_KEY_FILE=" + secret}
	for name, c := range map[string]struct {
		in     Input
		warned bool
	}{
		"file":      {in: fromFile(write(t, "server.properties", base+key+".file="+secret+"\n"))},
		"variable":  {in: env},
		"flag":      {in: flag(key+".file", secret)},
		"on a flag": {in: flag(key, "hush"), warned: true},
	} {
		q, err := LoadQuorum(c.in)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		warnings := strings.Join(q.Warnings, "\n")
		if q.Tokens.SecretKey != "hush" || strings.Contains(warnings, key+".file") != c.warned ||
			strings.Contains(warnings, "hush") {
			t.Errorf("%s: key %q, warnings %q", name, q.Tokens.SecretKey, warnings)
		}
	}
	for _, bad := range []string{"/does/not/exist", write(t, "empty", "\n")} {
		_, err := LoadQuorum(flag(key+".file", bad))
		refused(t, err, exit.CodeUsage, key+".file", bad)
	}
}

// The pattern must match the whole name, even if it has alternatives. An invalid pattern is rejected.
func TestNamePattern(t *testing.T) {
	base := "node.id=1\nlog.dirs=/d\ncontroller.quorum.bootstrap.servers=a:1\n"
	q, err := LoadQuorum(fromFile(write(t, "server.properties", base+"create.topic.policy.name.pattern=team-[a-z]+|x\n")))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"team-a": true, "x": true, "xx": false, "team-a1": false, "my-team-a": false, "team-a\nx": false,
	} {
		if got := q.Policy.NamePattern.MatchString(name); got != want {
			t.Errorf("%q matches: %t", name, got)
		}
	}
	for _, bad := range []string{"[", "a)(b", `\\Qa`} {
		_, err := LoadQuorum(fromFile(write(t, "server.properties", base+"create.topic.policy.name.pattern="+bad+"\n")))
		refused(t, err, exit.CodeUsage, "create.topic.policy.name.pattern", "regular expression")
	}
}
