package operations

import (
	"fmt"
	"io"
	"net/http"
	"strings"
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
	if _, err := c.Skiff("console", "--listen", "127.0.0.1:0", "--auth-sasl", "PLAIN"); err == nil || !strings.Contains(err.Error(), "cannot check passwords") {
		t.Errorf("a login against a cluster without users: %v", err)
	}
	c.Kill("b1")
	awaitPage(t, c.Console(), http.StatusOK, "skiff node restart b1 --data "+c.Dir())
	c.Kill("c1")
	awaitPage(t, c.Console(), http.StatusOK, "unreachable")
}
