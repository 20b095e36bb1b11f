package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

func TestBrowserFindsEachFlawOfABadPage(t *testing.T) {
	needChromium(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", "font-src 'none'; frame-src 'none'")
		fmt.Fprint(w, `<!doctype html><p style="color: #eee; width: 2000px">pale and wide</p><img src="http://other.example/a.png">
			<iframe src="/frame"></iframe><script>missing()</script>`)
	}))
	defer server.Close()
	b := newTab(t, server.URL)
	b.open("/")
	found := b.flaws()
	harness.Eventually(t, patience, "every flaw is found", func() error {
		found = append(found, b.takeOffences()...)
		for _, want := range []string{
			"color-contrast", "image-alt", "sideways", "request to another host", "script error", "security violation",
		} {
			if !strings.Contains(strings.Join(found, "\n"), want) {
				return fmt.Errorf("no %q in %q", want, found)
			}
		}
		return nil
	})
}
