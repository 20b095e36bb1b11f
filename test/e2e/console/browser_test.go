package console

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/skiffmq/skiff/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// patience is the timeout for steps that take a second on an idle machine.
const patience = 60 * time.Second

// The widths of a laptop and of a narrow window, in CSS pixels.
const wide, narrow = 1360, 520

// tab is a Chromium with one tab. It records what no page may do: script errors, dialogs, violations of the content
// security policy, and requests to another host.
type tab struct {
	t   *testing.T
	ctx context.Context //nolint:containedctx // chromedp identifies a tab by its context
	// origin is the console's URL, without a path.
	origin string

	// mu guards offences.
	mu       sync.Mutex
	offences []string
}

// needChromium returns the path of Chromium. Without one it skips the test, or fails it in CI.
func needChromium(t *testing.T) string {
	t.Helper()
	harness.SkipIfShort(t)
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	if os.Getenv("SKIFF_CI") == "1" {
		t.Fatal("chromium is not installed")
	}
	t.Skip("chromium is not installed")
	return ""
}

// newTab starts a browser. The test fails at its end if a page has committed an offence.
func newTab(t *testing.T, origin string) *tab {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(needChromium(t)), chromedp.DisableGPU,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update",
			true), chromedp.Flag("hide-scrollbars", true),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // the sandbox refuses to run as root
		// A request to another host is recorded, and then fails here.
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"),
		chromedp.Flag("no-proxy-server", true), chromedp.StartTimeout(patience))
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(cancel)
	b := &tab{t: t, ctx: ctx, origin: origin}
	if err := chromedp.Listen(ctx, b.observe); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	t.Cleanup(func() {
		for _, offence := range b.takeOffences() {
			t.Error(offence)
		}
	})
	b.resize(wide)
	return b
}

func (b *tab) observe(event any) {
	offence := ""
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		if url := e.Request.URL; !strings.HasPrefix(url, b.origin+"/") && !strings.HasPrefix(url, "data:") {
			offence = "request to another host: " + url
		}
	case *runtime.EventExceptionThrown:
		offence = "script error: " + e.ExceptionDetails.Text
		if cause := e.ExceptionDetails.Exception; cause != nil {
			offence += " " + cause.Description
		}
	case *page.EventJavascriptDialogOpening:
		offence = "dialog: " + e.Message
	case *log.EventEntryAdded:
		if e.Entry.Source == "security" {
			offence = "security violation: " + e.Entry.Text
		}
	}
	if offence != "" {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.offences = append(b.offences, offence)
	}
}

// takeOffences returns the offences since the last call.
func (b *tab) takeOffences() (offences []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	offences, b.offences = b.offences, nil
	return offences
}

func try[T any](b *tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func run[T any](b *tab, action chromedp.Action[T]) T {
	b.t.Helper()
	value, err := try(b, action)
	if err != nil {
		b.t.Fatalf("%v; offences: %q", err, b.takeOffences())
	}
	return value
}

// eval returns the value of a JavaScript expression. It waits for a promise.
func eval[T any](b *tab, expression string) T {
	b.t.Helper()
	return run(b, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
}

func call[P, R any](b *tab, command cdp.Command[P, R], params P) R {
	b.t.Helper()
	return run(b, func(ctx context.Context, target *chromedp.Target) (R, error) {
		return cdp.Call(ctx, target, command, params)
	})
}

func (b *tab) resize(width int64) { run(b, chromedp.EmulateViewport(width, 900)) }

// colours sets the colour scheme to "light" or "dark".
func (b *tab) colours(scheme string) {
	call(b, emulation.SetEmulatedMedia,
		emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
}

// open loads a page and returns its HTTP status.
func (b *tab) open(path string) int {
	b.t.Helper()
	return int(run(b, chromedp.NavigateResponse(b.origin+path)).Status)
}

func (b *tab) press(keys string) {
	b.t.Helper()
	run(b, chromedp.KeyEvent(keys))
}

// shortcut presses a printable key.
// Unlike press, it types nothing if the page handles the key, as a real keyboard does.
func (b *tab) shortcut(key string) {
	b.t.Helper()
	call(b, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Key: key, Text: key})
	call(b, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyUp", Key: key})
}

// await waits until a JavaScript condition is true. The tab may load another page meanwhile.
func (b *tab) await(condition string) {
	b.t.Helper()
	harness.Eventually(b.t, patience, condition, func() error {
		ok, err := try(b, chromedp.Evaluate[bool]("Boolean("+condition+")"))
		if err == nil && !ok {
			err = fmt.Errorf("false on %s", eval[string](b, `location.href + "\n" + document.body?.innerText.slice(0, 3000)`))
		}
		return err
	})
}

// awaitText waits until the visible text of the first element that matches selector contains all texts.
func (b *tab) awaitText(selector string, texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.await(fmt.Sprintf(`document.readyState == "complete" && document.querySelector(%q)?.innerText.replace(/\s+/g, " ").includes(%q)`,
			selector, text))
	}
}

// reloadUntil loads the page again until it shows a text.
func (b *tab) reloadUntil(text string) {
	b.t.Helper()
	harness.Eventually(b.t, patience, "the page shows "+text, func() error {
		shown := eval[string](b, `document.querySelector("main").innerText`)
		if strings.Contains(shown, text) {
			return nil
		}
		run(b, chromedp.Reload())
		return fmt.Errorf("it shows %.3000s", shown)
	})
}

// freeze stops the refreshes of the open page, so that a check sees the same elements from its start to its end.
func (b *tab) freeze() {
	eval[chromedp.Void](b, `if (window.htmx) htmx.swap = async () => {}`)
}

// save writes a screenshot into dir, unless dir is empty.
func (b *tab) save(dir, name string, screenshot chromedp.Action[[]byte]) {
	b.t.Helper()
	if dir == "" {
		return
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), run(b, screenshot), 0o644); err != nil {
		b.t.Fatal(err)
	}
}

var axeSource = sync.OnceValues(func() ([]byte, error) {
	file, err := os.Open("testdata/axe.min.js.gz")
	if err != nil {
		return nil, err
	}
	defer file.Close()
	plain, err := gzip.NewReader(file)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(plain)
})

// flaws returns the serious findings of axe-core on the page as it looks now, and whether it scrolls sideways.
func (b *tab) flaws() []string {
	b.t.Helper()
	if !eval[bool](b, `"axe" in window`) {
		source, err := axeSource()
		if err != nil {
			b.t.Fatal(err)
		}
		eval[chromedp.Void](b, string(source))
	}
	return eval[[]string](b, `(async () => {
		const found = (await axe.run(document, {resultTypes: ["violations"], preload: false})).violations
			.filter(v => v.impact == "serious" || v.impact == "critical")
			.map(v => v.id + ": " + v.nodes[0].html.slice(0, 200) + " " + v.nodes[0].failureSummary);
		const root = document.documentElement;
		if (root.scrollWidth > root.clientWidth) found.push("sideways: the page is " + root.scrollWidth + " pixels wide");
		return found;
	})()`)
}
