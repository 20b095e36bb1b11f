package session

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestClusterIsFoundInOrder(t *testing.T) {
	dir := t.TempDir()
	state := `{"version":1,"nodes":[{"name":"c1","role":"quorum","id":101,"port":9093,"admin_port":1},{"name":"b1","role":"broker","id":1,"port":9092,"admin_port":2}]}`
	if err := os.WriteFile(filepath.Join(dir, "up.json"), []byte(state), 0o600); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "server.properties")
	if err := os.WriteFile(file, []byte("controller.quorum.bootstrap.servers=c:9093,d:9093\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		args                 []string
		brokers, controllers string
	}{
		"up":        {[]string{"--data", dir}, "localhost:9092", "127.0.0.1:9093"},
		"addresses": {[]string{"--data", dir, "--bootstrap-server", "a:1,b:2"}, "a:1 b:2", ""},
		"quorum":    {[]string{"--data", dir, "--controllers", "a:1"}, "", "a:1"},
		"config":    {[]string{"--config", file}, "", "c:9093 d:9093"},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := ParentCommand("x", "x")
			s := New(cmd)
			if err := cmd.PersistentFlags().Parse(c.args); err != nil {
				t.Fatal(err)
			}
			found, err := s.Find()
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(found.Brokers, " "); got != c.brokers {
				t.Errorf("brokers %q, want %q", got, c.brokers)
			}
			if got := strings.Join(found.Controllers, " "); got != c.controllers {
				t.Errorf("controllers %q, want %q", got, c.controllers)
			}
		})
	}
}

func TestClusterFlagsNameTheSameCluster(t *testing.T) {
	t.Setenv("SKIFF_CONTROLLERS", "")
	t.Setenv("SKIFF_DATA", "")
	for want, s := range map[string]*Session{
		"":                       Local("skiff-data", 0),
		"--data '/my data'":      Local("/my data", 0),
		"--config /b.properties": {Config: "/b.properties"},
		"--profile prod":         {profile: "prod", Controllers: []string{"c:1"}, CommandConfig: "/ops"},
		"--bootstrap-server b:1 --controllers c:1,c:2 --command-config /app": {
			Bootstrap: []string{"b:1"}, Controllers: []string{"c:1", "c:2"}, CommandConfig: "/app",
		},
	} {
		if got := strings.Join(s.ClusterFlags(), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
