package console

import (
	"flag"
	"testing"

	"github.com/chromedp/chromedp"
)

var images = flag.String("images", "", "directory for the screenshots of the documents")

// TestScreenshotsOfAFailover kills nodes under an open page, and checks what the images of the documents must show.
func TestScreenshotsOfAFailover(t *testing.T) {
	s := startShop(t)
	b := newTab(t, s.Console())
	run(b, chromedp.EmulateViewport(wide, 840))
	b.open("/")
	b.awaitText(".verdict", "works")

	controller := s.ActiveController()
	s.Kill(controller)
	s.Kill("b2")
	b.awaitText(".verdict", "roker 2 is down")
	s.Restart(controller)
	s.Restart("b2")
	b.awaitText(".verdict", "works")

	s.Kill("b4")
	b.awaitText(".verdict", "Broker 4 is down", "2 of 3 replicas in sync", "skiff node restart b4")
	b.awaitText("#why", "broker 4 has died")
	b.awaitText("#quorum", "tolerates 1 failure")
	for _, scheme := range []string{"light", "dark"} {
		b.colours(scheme)
		b.save(*images, "console-"+scheme, chromedp.CaptureScreenshot())
	}

	b.colours("light")
	b.open("/changes?lane=failures&q=broker+2")
	b.open("/topics/orders?at=" +
		eval[string](b, `[...document.querySelectorAll("li.failure")].at(-1).id.replace("change-", "")`))
	b.awaitText(".verdict", "broker 2")
	b.save(*images, "console-past", chromedp.CaptureScreenshot())
}
