package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/skiffmq/skiff/test/harness"
)

// tabsMax limits the presses of Tab in search of an element.
const tabsMax = 150

// tabTo presses Tab until the focus is on an element that matches selector. The focus must be visible at every stop.
func (b *tab) tabTo(selector string) {
	b.t.Helper()
	for range tabsMax {
		b.press(kb.Tab)
		if hidden := eval[string](b, `(e => e == document.body || e.id == "moment" || getComputedStyle(e).outlineStyle != "none" ? "" : e.outerHTML)(document.activeElement)`); hidden != "" {
			b.t.Errorf("the focus is not visible on %.200s", hidden)
		}
		if eval[bool](b, fmt.Sprintf(`document.activeElement.matches(%q)`, selector)) {
			return
		}
	}
	b.t.Fatalf("%d presses of Tab did not reach %s", tabsMax, selector)
}

func (b *tab) awaitPath(path string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`location.pathname == %q && document.readyState == "complete"`, path))
}

func TestEverydayQuestionsAreAnsweredWithoutAMouse(t *testing.T) {
	s := startShop(t)
	s.join("billing")
	b := newTab(t, s.Console())
	b.open("/")
	b.awaitText(".verdict", "works") // after some time, doctor has a note on the idle consumers
	beforeFault := time.Now().UTC()
	s.Kill("b4")
	b.awaitText(".verdict", "Broker 4 is down", "skiff node restart b4")

	t.Log("Why is a partition under-replicated?")
	b.tabTo(`#topic-orders .cell.warn`)
	b.press(kb.Enter)
	b.awaitText("#why", "Why orders-", "is under-replicated", "broker 4 has died")

	t.Log("What was before the fault?")
	b.shortcut("t")
	b.press(beforeFault.Format("2006-01-02T15:04:05.000Z") + kb.Enter)
	b.awaitText(".verdict", "Everything works")
	b.await(`document.querySelector("#page.past")`)
	harness.Eventually(t, patience, "a step forward shows the fault", func() error {
		shown := eval[string](b, `document.querySelector(".verdict").innerText`)
		if !strings.Contains(shown, "Broker 4 is down") {
			b.step(kb.ArrowRight)
			return fmt.Errorf("the page says %q", shown)
		}
		return nil
	})
	b.step(kb.ArrowLeft)
	b.awaitText(".verdict", "Everything works")
	b.shortcut(".")
	b.await(`!document.querySelector("#page.past") && !location.search.includes("at=")`)

	t.Log("How far behind is a group?")
	b.tabTo(`nav a[href="/groups"]`)
	b.press(kb.Enter)
	b.awaitPath("/groups")
	b.awaitText("#group-billing", "880")

	t.Log("Which record has this key?")
	b.shortcut("/")
	b.press("orders" + kb.Enter)
	b.awaitPath("/topics/orders")
	b.tabTo(`a[href="/topics/orders/records"]`)
	b.press(kb.Enter)
	b.awaitPath("/topics/orders/records")
	b.tabTo("#key")
	b.press("order-17" + kb.Enter)
	b.await(`location.search.includes("order-17") && document.querySelectorAll(".records li").length == 1`)
	b.awaitText(".records", `"id": 17`)
}

// step presses an arrow key, and waits for the next moment.
func (b *tab) step(key string) {
	b.t.Helper()
	before := eval[string](b, `document.querySelector("#page").dataset.address`)
	b.press(key)
	b.await(fmt.Sprintf(`document.querySelector("#page").dataset.address != %q`, before))
}

func TestSliderShowsThePastAndItsAddressCanBeSent(t *testing.T) {
	s := startShop(t)
	b := newTab(t, s.Console())
	b.open("/topics")
	b.awaitText("main", "orders")
	box := eval[struct{ Left, Right, Y float64 }](b, `(r => ({Left: r.left, Right: r.right, Y: r.top + r.height / 2}))(document.querySelector("#moment").getBoundingClientRect())`)
	run(b, chromedp.DragAndDropXY(box.Right-2, box.Y, box.Left-5, box.Y))
	const beforeTheTopics = `location.search.includes("at=") && document.querySelector("#page.past") && !document.querySelector("main a[href^='/topics/orders']")`
	b.await(beforeTheTopics)

	colleague := newTab(t, s.Console())
	colleague.open(eval[string](b, `location.pathname + location.search`))
	colleague.await(beforeTheTopics)

	run(b, chromedp.DragAndDropXY(box.Left+2, box.Y, box.Right+5, box.Y))
	b.await(`!location.search.includes("at=")`)
	b.awaitText("main", "orders")

	t.Log("A refresh keeps the focus and the typed text.")
	b.tabTo(`main input[name=q]`)
	b.press("half a wor")
	s.createTopic("returns")
	b.awaitText("main", "returns")
	b.await(`document.activeElement.value == "half a wor"`)

	t.Log("Without JavaScript, links step through the time line.")
	call(colleague, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	colleague.open("/topics")
	colleague.await(`!window.htmx`)
	colleague.tabTo("#earlier")
	colleague.press(kb.Enter)
	colleague.await(`document.querySelector("#page.past") && !window.htmx`)
}

func TestLoginLeadsToThePageThatWasAskedFor(t *testing.T) {
	needChromium(t)
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Secure: true, Console: true})
	password, err := c.Secrets().Password()
	if err != nil {
		t.Fatal(err)
	}
	b := newTab(t, c.Console())
	b.check(visit{"login", "/login?next=/access", 200, []string{"Log in"}})
	b.open("/access")
	b.await(`document.activeElement.name == "name"`)
	b.press("admin" + kb.Tab + password + kb.Enter)
	b.awaitPath("/access")
	b.check(visit{"access-secure", "/access", 200, []string{"admin", "SCRAM"}})
	b.tabTo(`form.user button`)
	b.press(kb.Enter)
	b.awaitPath("/login")
}
