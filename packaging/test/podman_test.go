// Package test_test checks the files in dist/ with real tools: see `make long SUITE=image` and `make long
// SUITE=release`.
package test_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	dist  = "../../dist"
	image = "localhost/skiff:latest"
)

// try runs a command and returns its standard output. The error includes its standard error.
func try(stdin string, line ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%.2000s%s", strings.Join(line, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func run(t *testing.T, line ...string) string {
	t.Helper()
	out, err := try("", line...)
	must(t, err)
	return out
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually repeats a command until it succeeds.
func eventually(t *testing.T, line ...string) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for ticks := time.Tick(200 * time.Millisecond); ; <-ticks {
		if _, err := try("", line...); err == nil || time.Now().After(deadline) {
			must(t, err)
			return
		}
	}
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

func uniqueName() string { return "skiff-" + strings.ToLower(rand.Text()[:8]) }

func freePort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	return fmt.Sprint(l.Addr().(*net.TCPAddr).Port)
}

// loadImage loads the image in dist, and names it as the tests expect. That of a release has its version as the tag.
var loadImage = sync.OnceValues(func() (string, error) {
	out, err := try("", "podman", "load", "-i", dist+"/skiff-image.tar") // prints "Loaded image: NAME"
	if err != nil {
		return "", err
	}
	return try("", "podman", "tag", out[strings.LastIndex(out, " ")+1:], image)
})

func setUp(t *testing.T) {
	t.Helper()
	t.Setenv("CONTAINERS_CONF", cmp.Or(os.Getenv("CONTAINERS_CONF"), absolute(t, "testdata/containers.conf")))
	_, err := loadImage()
	must(t, err)
}

// create creates a network or a volume for the test.
func create(t *testing.T, kind string) string {
	t.Helper()
	name := uniqueName()
	run(t, "podman", kind, "create", name)
	t.Cleanup(func() { run(t, "podman", kind, "rm", name) })
	return name
}

// start runs a container until the test ends, and returns its name.
func start(t *testing.T, args ...string) string {
	t.Helper()
	name := uniqueName()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(logs(t, name))
		}
		run(t, "podman", "rm", "-f", "-v", "-t", "0", name)
	})
	run(t, append([]string{"podman", "run", "-d", "--name", name}, args...)...)
	return name
}

func logs(t *testing.T, name string) string { return run(t, "sh", "-c", "podman logs "+name+" 2>&1") }

func awaitHealthy(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		eventually(t, "podman", "exec", name, "skiff", "health")
	}
}

// expectExit waits for a container to exit with a code and a message.
func expectExit(t *testing.T, name, code, message string) {
	t.Helper()
	if got := run(t, "timeout", "60", "podman", "wait", name); got != code || !strings.Contains(logs(t, name), message) {
		t.Fatalf("exit code %s, want %s and the message %q", got, code, message)
	}
}

// serveDockerAPI starts podman's Docker API and points DOCKER_HOST at it.
func serveDockerAPI(t *testing.T) {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	service := exec.Command("podman", "system", "service", "--time=0", "unix://"+socket)
	must(t, service.Start())
	t.Cleanup(func() {
		must(t, service.Process.Kill())
		_ = service.Wait() // reports the kill
	})
	eventually(t, "test", "-S", socket)
	t.Setenv("DOCKER_HOST", "unix://"+socket)
}

// kcat is a command line that runs kcat against a cluster.
type kcat []string

func kcatOnHost(servers string) kcat { return kcat{"timeout", "120", "kcat", "-b", servers} }

// kcatInNetwork runs the host's kcat in a container, where the names of other containers resolve.
func kcatInNetwork(t *testing.T, network, servers string) kcat {
	t.Helper()
	binary, err := exec.LookPath("kcat")
	must(t, err)
	line := kcat{"podman", "run", "--rm", "-i", "--timeout", "60", "--network", network, "-v", binary + ":/kcat:ro"}
	libraries, err := filepath.Glob("/lib*")
	must(t, err)
	for _, dir := range append(libraries, "/usr/lib") {
		line = append(line, "-v", dir+":"+dir+":ro")
	}
	return append(line, image, "/kcat", "-b", servers)
}

func (k kcat) with(args ...string) []string { return slices.Concat(k, args) }

func (k kcat) produce(t *testing.T, value string) {
	t.Helper()
	_, err := try(value+"\n", k.with("-P", "-t", "first")...)
	must(t, err)
}

func (k kcat) expect(t *testing.T, values ...string) {
	t.Helper()
	got := strings.Fields(run(t, k.with("-C", "-t", "first", "-c", fmt.Sprint(len(values)))...))
	if !slices.Equal(got, values) {
		t.Fatalf("read %q, want %q", got, values)
	}
}
