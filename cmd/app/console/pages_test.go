package console

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// linkOf returns the address of the element with an id, or "" if it has none.
func (r response) linkOf(id string) string {
	if found := regexp.MustCompile(`id="` + id + `"[^>]* href="([^"]*)"`).FindStringSubmatch(r.Body); found != nil {
		return html.UnescapeString(found[1])
	}
	return ""
}

func TestOverviewShowsAFailureWithItsCauseAndThePastWithout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.await("/", "Everything works.", "skiff topic create", "3 of 3 active", "active controller")
		s.createTopic("orders", 6, 3)
		time.Sleep(2 * time.Minute)
		before, beforeTime := s.offset(), time.Now()
		time.Sleep(2 * time.Minute)
		s.cluster.Crash(s.cluster.Broker(3))
		now := s.await("/", "Broker 3 is down.", "Why orders-0 is under-replicated",
			"Broker 3 down", "Failure: broker 3", "Broker 3 is fenced and does not answer")
		n := strings.Count(now.Body, `<a class="cell warn"`)
		if n != 6 || !strings.Contains(now.Body, `<use href="#failure"`) {
			t.Errorf("got %d marked squares, want 6, and a failure on the time line", n)
		}
		s.await("/?why=orders/4", "Why orders-4 is under-replicated")

		address := fmt.Sprint("/?at=", before)
		if got := now.linkOf("earlier"); got != address {
			t.Errorf("the previous change is at %q, want %q", got, address)
		}
		for _, typed := range []string{beforeTime.UTC().Format("15:04"), beforeTime.Format(time.RFC3339), "3m ago"} {
			if got := s.get("/?at=" + url.QueryEscape(typed)).Header.Get("Location"); got != address {
				t.Errorf("%s leads to %q, want %q", typed, got, address)
			}
		}
		then := s.await(address, "Everything works.", "3 of 3 active")
		if strings.Contains(then.Text, "Failure") || !strings.Contains(then.Body, `class="past"`) ||
			!strings.Contains(then.Body, "unchanged until 00:04:") ||
			!strings.Contains(then.Body, "/topics/orders"+address[1:]) {
			t.Errorf("the past shows the failure, is not marked, or its links lead to the present: %s", then.Body)
		}
		s.await(then.linkOf("later"), "Broker 3 is down.")

		var twin struct {
			Verdict    verdict
			Partitions map[string]int
		}
		if s.json("/", &twin); twin.Verdict.Tone != toneWarn || twin.Partitions["under_replicated"] != 6 {
			t.Errorf("the JSON twin has %+v", twin)
		}
	})
}

func TestOverviewNamesWhatOnlyDoctorFinds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 3, 1, nil), nil)
		s.await("/", "Everything works.", "tolerates 1 failure")
		followers := s.cluster.Quorum.Others(s.cluster.Quorum.Active())
		s.cluster.Quorum.Crash(followers[0])
		if r := s.await("/", "does not answer", "tolerates no failure"); strings.Contains(r.Text, "Everything works") {
			t.Errorf("with a stopped quorum node: %s", r.Text)
		}
		s.cluster.Quorum.Crash(followers[1])
		if r := s.await("/", "no active controller"); !strings.Contains(r.Body, `class="verdict bad"`) {
			t.Errorf("without a majority: %s", r.Text)
		}
	})
}

func TestOverviewOfALargeClusterShowsBarsAndProblemsFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.console.squaresMax = overviewTopics
		for i := range overviewTopics {
			s.createTopic(fmt.Sprintf("a%02d", i), 1, 1)
		}
		s.createTopic("z", 3, 1)
		moved := s.cluster.Partition("a00", 0).Leader
		down := moved%3 + 1
		s.cluster.Crash(s.cluster.Broker(down))
		s.await("/", "is down.")
		move := kadm.AlterPartitionAssignmentsReq{"a00": {0: {down}}}
		done, err := kadm.NewClient(s.cluster.Client()).AlterPartitionAssignments(t.Context(), move)
		if err != nil || done.Error() != nil {
			t.Fatal(err, done)
		}
		r := s.await("/", "z 1 without a leader 2 healthy 3", "1 to 25 of 26", "Running moves 1 partition", "a00-0")
		moves := r.Text[strings.Index(r.Text, "Running moves"):]
		if !strings.Contains(moves[:strings.Index(moves, "skiff reassign list")], "reassignment of") {
			t.Errorf("the move has no reason: %s", moves)
		}
		if strings.Contains(r.Body, `<a class="cell`) ||
			strings.Index(r.Text, "z 1 without") > strings.Index(r.Text, "a00 1 healthy") {
			t.Errorf("got squares, or a healthy topic before one with a problem: %s", r.Text)
		}
		s.await("/?why=z&page=2", "has no leader", "Why z-", "26 to 26 of 26")
	})
}

func TestTimeLineMarksARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, nil), nil)
		backup := s.cluster.Image()
		s.createTopic("lost", 1, 1)
		lost, witness := s.offset(), s.cluster.Image()
		s.cluster.DestroyQuorum()
		time.Sleep(time.Minute)
		s.cluster.Restore(backup, witness)
		r := s.await("/", "was restored")
		if !strings.Contains(r.Body, "<title>The quorum was restored or recovered, and lineage 2 starts here.") {
			t.Errorf("the time line has no gap: %s", r.Body)
		}
		s.await(fmt.Sprint("/?at=", lost), "Why lost-0")
	})
}

func TestChangesAreFoundByNameCauseAndTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.createTopic("orders", 2, 3)
		ordersTime := time.Now().UTC().Format("15:04")
		time.Sleep(5 * time.Minute)
		s.createTopic("audit", 1, 1)
		s.cluster.Crash(s.cluster.Broker(2))
		s.await("/changes", "Failure: broker 2")
		for query, c := range map[string]struct{ has, lacks string }{
			"q=audit":          {"topic audit", "topic orders"},
			"q=CreateTopics":   {"topic orders", "Failure:"},
			"q=orders-1":       {"Failure: broker 2", "topic audit"},
			"lane=failures":    {"Failure: broker 2", "topic orders"},
			"q=%3Cscript%3E+x": {"No change matches “<script> x”", "Failure:"},
		} {
			if r := s.await("/changes?"+query, c.has); strings.Contains(r.Text, c.lacks) {
				t.Errorf("%s also has %q: %s", query, c.lacks, r.Text)
			}
		}
		atTime := s.get(s.get("/changes?q=" + ordersTime).Header.Get("Location")).Header.Get("Location")
		if r := s.await(atTime, "topic orders", "The next change came at"); strings.Contains(r.Text, "Failure:") {
			t.Errorf("at %s: %s", ordersTime, r.Text)
		}

		var twin []inspect.Change
		s.json("/changes?q=broker+2", &twin)
		history, err := s.console.cluster.History(t.Context(), &quorumv1.HistoryRequest{BrokerId: new(int32(2))})
		if err != nil || len(twin) == 0 || twin[0] != history.Value.Changes[0] {
			t.Errorf("the JSON twin has %+v, and skiff history has %+v (%v)", twin, history.Value.Changes, err)
		}
	})
}

func TestTwinOfChangesMarksWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	events := []past.Event{{Detail: &quorumv1.HistoryEvent{ChangesLeftOut: 7}}}
	r := (&Console{}).newRequest(httptest.NewRequest(http.MethodGet, "/changes?q=a", nil))
	rows := changesTwin(r, events, 50)
	if len(rows) != 2 || !strings.HasSuffix(rows[0].Change, "/changes?before=50&format=json&q=a") ||
		!strings.HasPrefix(rows[1].Change, "and 7 more") {
		t.Errorf("got %+v", rows)
	}
}

func TestCommandsNameTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, nil), nil)
		s.console.cfg.Aim = func(words []string) []string { return append(words, "--profile", "prod") }
		s.await("/quorum", "skiff quorum transfer --profile prod")
	})
}

func TestSearchAndErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.createTopic("orders", 4, 1)
		s.createTopic("orders.old", 1, 1)
		offsets := kadm.Offsets{}
		offsets.AddOffset("orders", 0, 0, -1)
		if err := kadm.NewClient(s.kafka).CommitAllOffsets(t.Context(), "<b>/billing", offsets); err != nil {
			t.Fatal(err)
		}
		s.await("/search?q=o", "orders topic", "orders.old topic")
		for query, want := range map[string]string{
			"orders": "/topics/orders", "orders-3": "/topics/orders/3",
			"broker+2": "/brokers/2", "BILL": "/groups/%3Cb%3E%2Fbilling",
		} {
			s.cluster.Await(query+" leads to "+want, func() bool { return s.get("/search?q="+query).Header.Get("Location") == want })
		}
		for path, status := range map[string]int{
			"/nothing": 404, "/?at=noon": 400, "/?at=-1": 400,
			"/?at=99999": 404, "/changes?lane=x": 400, "/changes?before=x": 400,
		} {
			page, twin := s.get(path), s.get(path, "Accept", "application/json")
			if page.Status != status || !strings.Contains(page.Body, `id="moment"`) ||
				twin.Status != status || !strings.Contains(twin.Body, `"fix"`) {
				t.Errorf("%s: got %d and %d, want %d with a time line and a fix: %s",
					path, page.Status, twin.Status, status, twin.Body)
			}
		}
	})
}

func TestWithOnlyBrokersThePagesSayWhatIsMissing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := brokerdtest.New(t, 1, 1, nil)
		cluster.CreateTopic("orders", 1, 1, nil)
		s := startOn(t, cluster, onlyBrokers(cluster))
		s.await("/", "--controllers", "orders records")
		if r := s.await("/changes", "--controllers"); r.Status != http.StatusServiceUnavailable {
			t.Errorf("got status %d", r.Status)
		}
		events := s.listen()
		events.await(toneOK, time.Second)
		cluster.Crash(cluster.Broker(1))
		events.await(toneBad, 3*time.Second)
		cluster.Start(cluster.Broker(1))
		events.await(toneOK, 30*time.Second)
	})
}
