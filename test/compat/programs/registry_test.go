package programs

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/internal/freeport"
	"github.com/skiffmq/skiff/test/harness"
)

var karapace = flag.String("karapace", "",
	"what runs Karapace: docker, podman, or the path of a Python that has it installed")

func TestTheExampleOfTheSchemaRegistryPage(t *testing.T) {
	if *karapace == "" {
		t.Skip("run `make long SUITE=registry`")
	}
	libs := t.TempDir()
	pip := exec.Command("python3", "-m", "pip", "install", "-q",
		"--no-deps", "--target", libs, "-r", "testdata/avro/requirements.txt")
	if output, err := pip.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", pip, err, output)
	}
	c, shell := start(t), harness.NewShell(t, t.TempDir())
	shell.Export("PYTHONPATH=" + libs)
	follow := func(t *testing.T, registry, script string) string {
		output, _, err := shell.Run(t.Context(),
			strings.NewReplacer("localhost:9092", c.servers(), "localhost:8081", registry).Replace(script))
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, output)
		}
		return output
	}
	page := harness.InChapter(t, "../../../docs/use/schema-registry.md", "Write and read")
	read := func(t *testing.T, registry string) {
		if got := follow(t, registry, page[2].Text); !strings.Contains(got, page[3].Text) {
			t.Errorf("the consumer printed %q, want %q", got, page[3].Text)
		}
	}
	t.Run("write and read", func(t *testing.T) {
		registry := startKarapace(t, c.servers())
		follow(t, registry, page[0].Text+"python3 <<'END'\n"+page[1].Text+"END")
		read(t, registry)
	})
	c.Kill("b1")
	t.Run("a new registry loads the schema from the other brokers", func(t *testing.T) { read(t, startKarapace(t, c.servers())) })
}

// startKarapace runs the service of the compose file until the test ends, and returns its address. It replaces only the
// addresses in the settings.
func startKarapace(t *testing.T, servers string) string {
	var compose struct {
		Services map[string]struct {
			Image       string
			Command     []string
			Environment map[string]string
		}
	}
	file, readErr := os.ReadFile("../../../packaging/compose-registry.yaml")
	address, err := freeport.Address()
	if err := cmp.Or(readErr, err, yaml.Unmarshal(file, &compose)); err != nil {
		t.Fatal(err)
	}
	service := compose.Services["registry"]
	host, port, _ := strings.Cut(address, ":")
	settings := service.Environment
	settings["KARAPACE_BOOTSTRAP_URI"], settings["KARAPACE_PORT"] = servers, port
	settings["KARAPACE_HOST"], settings["KARAPACE_ADVERTISED_HOSTNAME"] = host, host
	env, container := os.Environ(), []string{"run", "--network", "host", "--name", "karapace-" + port}
	for key, value := range settings {
		env, container = append(env, key+"="+value), append(container, "--env", key)
	}
	cmd := exec.Command(*karapace, service.Command[1:]...)
	if *karapace == "docker" || *karapace == "podman" {
		cmd = exec.Command(*karapace, slices.Concat(container, []string{service.Image}, service.Command)...)
		t.Cleanup(func() {
			if output, err := exec.Command(*karapace, "rm", "--force", "karapace-"+port).CombinedOutput(); err != nil {
				t.Errorf("remove the container: %v\n%s", err, output)
			}
		})
	}
	cmd.Dir, cmd.Env = t.TempDir(), env
	run(t, cmd)
	_, version, _ := strings.Cut(service.Image, ":")
	awaitText(t, "http://"+address+"/_health", `"karapace_version":"`+version+`"`)
	awaitText(t, "http://"+address+"/master_available", "true")
	return address
}

func awaitText(t *testing.T, url, text string) {
	t.Helper()
	harness.Eventually(t, patience, url+" has "+text, func() error {
		response, err := http.Get(url)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err == nil && !strings.Contains(string(body), text) {
			err = fmt.Errorf("it has %s", body)
		}
		return err
	})
}
