package cli

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/profile"
	"github.com/skiffmq/skiff/internal/exit"
)

const localState = `{"version":1,"nodes":[{"name":"c1","role":"quorum","id":101,"port":9093,"admin_port":1}]}`

// expectSkiff runs a command line, and checks its exit code and that its output contains text.
func expectSkiff(t *testing.T, line string, code int, text string) {
	t.Helper()
	if got, stdout, stderr := skiff(t, strings.Fields(line)...); got != code || !strings.Contains(stdout+stderr, text) {
		t.Errorf("skiff %s: exit code %d, want %d with %q\n%s%s", line, got, code, text, stdout, stderr)
	}
}

// withProfiles moves to an empty directory, and creates the profiles "prod", which is current, and "test".
func withProfiles(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv(profile.FileVariable, filepath.Join(t.TempDir(), "profiles.yaml"))
	write(t, "prod.properties", []byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"+
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ann" password="hunter2";`))
	expectSkiff(t, "profile create prod --controllers 127.0.0.1:1 --command-config prod.properties --use",
		exit.CodeOK, "profile prod is current")
	expectSkiff(t, "profile create test --bootstrap-server 127.0.0.1:2", exit.CodeOK, "skiff profile use test")
}

func TestProfilesAreCreatedSelectedAndDeleted(t *testing.T) {
	withProfiles(t)
	if data, err := os.ReadFile(profile.Path()); err != nil || strings.Contains(string(data), "hunter2") {
		t.Errorf("the file is %q, %v", data, err)
	}
	t.Chdir(t.TempDir()) // the client file must still be found
	for _, step := range []struct {
		line string
		code int
		text string
	}{
		{"profile list", 0, "prod     true     127.0.0.1:1\ntest     false    127.0.0.1:2\n"},
		{"profile show -o json", 0, `/prod.properties"`},
		{"topic list --timeout 100ms", 1, "127.0.0.1:1"},
		{"__complete topic list --profile=", 0, "prod\ntest\n"},
		{"profile create test --controllers c:1", 2, "--overwrite"},
		{"profile create test --controllers c:1 --overwrite", 0, "saved"},
		{"profile create a/b --controllers c:1", 2, "invalid profile name"},
		{"profile create x", 2, "has no addresses"},
		{"profile create x --controllers ann:secret@c:1", 2, "want host:port"},
		{"profile create x --controllers c:1 --command-config nothing", 2, "no such file"},
		{"profile use tset", 2, "the profiles are: prod, test"},
		{"profile use test", 0, "profile test is current"},
		{"profile show", 0, "c:1"},
		{"profile delete test", 0, "no profile is current"},
		{"profile delete test", 2, `there is no profile "test"`},
		{"topic list", 2, "no cluster was specified"},
		{"profile use prod", 0, "is current"},
		{"profile use --none", 0, "no profile is current"},
		{"profile show", 2, "no profile is current"},
	} {
		expectSkiff(t, step.line, step.code, step.text)
	}
}

// choose returns the addresses and the client file that a command would use, followed by what it prints.
func choose(t *testing.T, args string) string {
	t.Helper()
	var out strings.Builder
	cmd := &cobra.Command{Use: "list", SilenceUsage: true}
	s := session.New(cmd)
	cmd.Flags().String("voters", "", "")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		found, err := s.Find()
		fmt.Fprintln(&out, slices.Concat(found.Controllers, found.Brokers),
			filepath.Base(cmp.Or(s.CommandConfig, "plaintext")))
		return err
	}
	cmd.SetArgs(append([]string{}, strings.Fields(args)...))
	cmd.SetErr(&out)
	_ = cmd.Execute() // cobra prints the error
	return out.String()
}

func TestAddressesAndCredentialsComeFromTheSamePlace(t *testing.T) {
	const prod, test = "[127.0.0.1:1] prod.properties\n", "[127.0.0.1:2] plaintext\n"
	for _, c := range []struct {
		env, args string
		local     bool
		want      string
	}{
		{want: prod},
		{args: "--profile test", want: test},
		{env: "SKIFF_PROFILE=test", want: test},
		{env: "SKIFF_PROFILE=test SKIFF_CONTROLLERS=e:1", args: "--profile prod", want: prod},
		{env: "SKIFF_PROFILE=prod", args: "--controllers f:1", want: "[f:1] plaintext\n"},
		{args: "--bootstrap-server f:1", want: "[f:1] plaintext\n"},
		{env: "SKIFF_CONTROLLERS=e:1", want: "[e:1] plaintext\n"},
		{env: "SKIFF_CONTROLLERS=e:1 SKIFF_COMMAND_CONFIG=env", want: "[e:1] env\n"},
		{env: "SKIFF_COMMAND_CONFIG=env", args: "--profile test", want: "warning: profile test ignores SKIFF_COMMAND_CONFIG; pass --command-config to use that file\n" + test},
		{args: "--command-config flag", want: "[127.0.0.1:1] flag\n"},
		{local: true, want: "not using profile prod, because the local cluster in skiff-data takes precedence; pass --profile prod to use it\n[127.0.0.1:9093] plaintext\n"},
		{local: true, env: "SKIFF_PROFILE=prod", want: prod},
		{local: true, env: "SKIFF_PROFILE=prod", args: "--data skiff-data", want: "[127.0.0.1:9093] plaintext\n"},
		{args: "--voters 1@v:1", want: "not using profile prod, because --voters names the nodes; pass --profile prod to use it\n[] plaintext\n"},
		{args: "--voters 1@v:1 --profile prod", want: prod},
		{args: "--profile prod --controllers f:1", want: "[] plaintext\nError: --profile cannot be combined"},
		{args: "--profile=", want: "[] plaintext\nError: --profile is empty"},
		{args: "--bootstrap-server=", want: "[] plaintext\nError: --bootstrap-server is empty"},
		{args: "--controllers=", want: "[] plaintext\nError: --controllers is empty"},
		{args: "--config=", want: "[] plaintext\nError: --config is empty"},
		{env: "SKIFF_PROFILE=prod SKIFF_DATA=d", want: "[] plaintext\nError: both SKIFF_PROFILE and SKIFF_DATA"},
		{env: "SKIFF_PROFILE=gone", local: true, want: "[] plaintext\nError: there is no profile \"gone\""},
	} {
		t.Run(c.env+" "+c.args, func(t *testing.T) {
			withProfiles(t)
			for variable := range strings.FieldsSeq(c.env) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			if c.local {
				if err := os.Mkdir("skiff-data", 0o700); err != nil {
					t.Fatal(err)
				}
				write(t, "skiff-data/up.json", []byte(localState))
			}
			if got := choose(t, c.args); !strings.HasPrefix(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestCommandsThatChangeSomethingPrintTheProfile(t *testing.T) {
	withProfiles(t)
	for line, prints := range map[string]bool{
		"topic delete orders --yes": true, "topic create orders": true, "broker drain 1": true, "quorum remove 103": true,
		"security review --reset --before 1h": true, "group delete readers": true,
		"config set cluster log.retention.ms=1": true,
		"topic list":                            false, "security review": false, "history": false,
	} {
		_, stdout, stderr := skiff(t, strings.Fields(line+" --timeout 1ms -o json")...)
		if n := strings.Count(stderr, "using profile prod\n"); n > 1 || (n == 1) != prints || stdout != "" {
			t.Errorf("%s printed the profile %d times\n%s%s", line, n, stdout, stderr)
		}
	}
}

func TestDamagedProfilesStopOnlyTheCommandsThatNeedThem(t *testing.T) {
	full := golden(t, "9-full.snapshot")
	withProfiles(t)
	write(t, "full", full)
	write(t, profile.Path(), []byte("profiles: ["))
	for _, line := range []string{
		"topic list", "doctor", "quorum status", "profile list",
		"profile use prod", "quorum init --voters 1@v:1 --profile prod",
	} {
		code, _, stderr := skiff(t, strings.Fields(line)...)
		if code != exit.CodeUsage || strings.Count(stderr, "\n") != 2 ||
			!strings.Contains(stderr, profile.Path()+" are invalid") {
			t.Errorf("%s: exit code %d: %s", line, code, stderr)
		}
	}
	expectSkiff(t, "snapshot verify full", exit.CodeOK, "true")
	expectSkiff(t, "topic list --controllers 127.0.0.1:3 --timeout 100ms", exit.CodeFailed, "127.0.0.1:3")
}
