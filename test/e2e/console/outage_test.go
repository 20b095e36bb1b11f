package console

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/skiffmq/skiff/test/harness"
)

// noticeLimit is the promised time until an open page says that it is out of date.
const noticeLimit = 3 * time.Second

func TestOpenPageReportsAnOutageAndComesBack(t *testing.T) {
	needChromium(t)
	c := harness.Start(t, harness.Options{Brokers: 1})
	address := harness.FreeAddress(t)
	var console *harness.Process
	startConsole := func() {
		cmd := exec.Command(harness.Binary(t), "console", "--listen", address,
			"--controllers", strings.Join(c.Controllers(), ","))
		console = harness.StartProcess(t, cmd, filepath.Join(t.TempDir(), "console.log"))
		console.AwaitLine(t, address)
	}
	signal := func(s syscall.Signal) func() {
		return func() {
			if err := console.Signal(s); err != nil {
				t.Fatal(err)
			}
		}
	}
	everyNode := func(do func(string)) func() {
		return func() {
			for _, name := range []string{"b1", "c1", "c2", "c3"} {
				do(name)
			}
		}
	}
	startConsole()
	b := newTab(t, "http://"+address)
	b.open("/")
	eval[chromedp.Void](b, `window.neverReloaded = true`)
	for _, outage := range []struct {
		name, text string
		begin, end func()
	}{
		{"killed", "The cluster has been unreachable", c.CrashAll, c.Start},
		{"frozen", "The cluster has been unreachable", everyNode(c.Pause), everyNode(c.Resume)},
		{"console-killed", "The console has been unreachable", func() { console.Kill() }, startConsole},
		{"console-frozen", "The console has been unreachable", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
	} {
		// A busy machine can delay one try, but a timer that is too long delays all.
		fastest := patience
		for try := 0; try < 3 && fastest > noticeLimit; try++ {
			b.await(`document.querySelector("#connection.ok")`)
			began := time.Now()
			outage.begin()
			b.awaitText("#connection", outage.text)
			fastest = min(fastest, time.Since(began))
			b.awaitText("main", "Broker 1") // the last known state stays
			b.save(*screenshots, "outage-"+outage.name, chromedp.CaptureScreenshot())
			outage.end()
		}
		if t.Logf("%s: the page said so after %v", outage.name, fastest); fastest > noticeLimit {
			t.Errorf("that is more than %v", noticeLimit)
		}
		scene{c, t}.createTopic("after-" + outage.name)
		b.awaitText("main", "after-"+outage.name)
	}
	b.await(`document.querySelector("#connection.ok") && window.neverReloaded`)
}
