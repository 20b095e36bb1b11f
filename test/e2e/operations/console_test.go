package operations

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

// awaitPage waits until a page has a status and a text. The address may have a name and a password.
func awaitPage(t *testing.T, address string, status int, text string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the console answers", func() error {
		resp, err := http.Get(address)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err == nil && (resp.StatusCode != status || !strings.Contains(string(body), text)) {
			err = fmt.Errorf("got %d, want %d with %q:\n%s", resp.StatusCode, status, text, body)
		}
		return err
	})
}

func TestUpEndsWithTheAddressOfAConsoleThatOutlivesTheNodes(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Console: true})
	harness.Eventually(t, time.Minute, "the output ends with the address", func() error {
		if !strings.HasSuffix(c.Output(), "\nconsole: "+c.Console()+"\n") {
			return fmt.Errorf("got:\n%s", c.Output())
		}
		return nil
	})
	awaitPage(t, c.Console()+"/access", http.StatusOK, "Security is off.")
	_, err := c.Skiff("console", "--listen", "127.0.0.1:0", "--auth-sasl", "PLAIN")
	if err == nil || !strings.Contains(err.Error(), "cannot check passwords") {
		t.Errorf("a login against a cluster without users: %v", err)
	}
	c.Kill("b1")
	awaitPage(t, c.Console(), http.StatusOK,
		strings.Join([]string{"skiff", "node", "restart", "b1", "--data", c.Dir()}, "</span> <span>"))
	c.Kill("c1")
	awaitPage(t, c.Console(), http.StatusOK, "The cluster has been unreachable")
}

func TestTheClusterOfUpOutlivesItsConsole(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test finds the console in /proc")
	}
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Console: true})
	awaitPage(t, c.Console()+"/healthz", http.StatusOK, "ok")
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	i := slices.IndexFunc(processes, func(dir string) bool {
		line, _ := os.ReadFile(dir + "/cmdline") // the process may have exited
		return strings.Contains(string(line), "\x00console\x00--data\x00"+c.Dir()+"\x00")
	})
	if i < 0 {
		t.Fatal("the console has no process of its own")
	}
	if score, err := os.ReadFile(processes[i] + "/oom_score_adj"); string(score) != "1000\n" {
		t.Errorf("oom_score_adj is %q (%v)", score, err)
	}
	if pid, err := strconv.Atoi(filepath.Base(processes[i])); err != nil || syscall.Kill(pid, syscall.SIGKILL) != nil {
		t.Fatalf("cannot kill %s: %v", processes[i], err)
	}
	harness.Eventually(t, time.Minute, "skiff up reports it", func() error {
		if !strings.Contains(c.Output(), "the console has stopped: signal: killed") {
			return fmt.Errorf("got:\n%s", c.Output())
		}
		return nil
	})
	if _, err := c.Skiff("topic", "create", "after"); err != nil {
		t.Error(err)
	}
}

func TestOneVariableStartsTheConsoleOfAContainer(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("`skiff container` needs Linux")
	}
	t.Parallel()
	s := newSite(t)
	const password = "a-password-for-the-console"
	// The second variable only keeps the test on loopback.
	s.launchContainer("c1", 101, []string{"controller", "broker"},
		"SKIFF_CONSOLE_PASSWORD="+password, "SKIFF_CONSOLE_LISTEN="+s.address("console"))
	s.awaitLog("c1", "container ready")
	skiff := func(stdin string, args ...string) {
		t.Helper()
		cmd := exec.Command(harness.Binary(t), append(args, "--controllers", s.address("c1"), "--timeout", "50s")...)
		cmd.Stdin = strings.NewReader(stdin)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("skiff %s: %v\n%s", args, err, out)
		}
	}
	skiff("", "topic", "create", "first")
	skiff("hello-console\n", "topic", "produce", "first")
	records := s.address("console") + "/topics/first/records"
	awaitPage(t, "http://admin:"+password+"@"+records, http.StatusOK, "hello-console")
	awaitPage(t, "http://"+records, http.StatusUnauthorized, "log in")
	awaitPage(t, "http://admin:wrong@"+records, http.StatusUnauthorized, "is wrong")

	container := s.machines["c1"].process
	_, pid, _ := strings.Cut(container.AwaitLine(t, "console started"), "pid=")
	console, err := strconv.Atoi(strings.TrimSpace(pid))
	if err != nil || syscall.Kill(console, syscall.SIGKILL) != nil {
		t.Fatalf("cannot kill the console %q: %v", pid, err)
	}
	s.awaitLog("c1", "the console has stopped")
	skiff("still-there\n", "topic", "produce", "first")
	if code := container.Stop(t, syscall.SIGTERM); code != 0 || strings.Contains(container.Output(), password) {
		t.Errorf("exit code %d, log:\n%s", code, container.Output())
	}
}
