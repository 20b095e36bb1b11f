package doctor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// examinedQuorum is like quorumOf, with the responses that only doctor reads.
func examinedQuorum(n int) Quorum {
	s, now := quorumOf(n), time.Unix(2e9, 0)
	for i := range s.Nodes {
		s.Nodes[i].Response = inspect.NodeResponse{
			Sent: now, Received: now, Status: &quorumv1.StatusResponse{
				Level: fsm.NewestLevel, NewestLevel: fsm.NewestLevel, TimeMs: now.UnixMilli(),
			},
		}
	}
	return s
}

func dialError(failure quorumv1.DialFailure) error {
	return &client.DialError{Failure: failure, Err: errors.New("dial failed")}
}

func TestDoctorNamesTheCauseFirst(t *testing.T) {
	expired, unknownCA := dialError(quorumv1.DialFailure_DIAL_FAILURE_SERVER_EXPIRED), dialError(quorumv1.DialFailure_DIAL_FAILURE_CLIENT_UNKNOWN_CA)
	var s Quorum
	third := func() *quorumv1.StatusResponse { return s.Nodes[2].Response.Status }
	fail := func(err error, nodes ...int) {
		for _, i := range nodes {
			s.silence(i)
			s.Nodes[i].Response.Err = err
		}
	}
	for name, c := range map[string]struct {
		change func()
		kind   finding.Kind
		text   string
	}{
		"healthy":                {func() {}, "", ""},
		"one down":               {func() { s.silence(2) }, finding.NodeDown, "node 103 does not answer (c3:9093): connection refused"},
		"all down":               {func() { fail(context.DeadlineExceeded, 0, 1, 2) }, finding.NodeDown, "no quorum node answers"},
		"lost disk":              {func() { s.wipe(2) }, finding.LostDisk, "`skiff quorum replace 103`"},
		"lost disk and one down": {func() { s.wipe(2); s.silence(1) }, finding.NoMajority, "start node 102"},
		"two lost disks":         {func() { s.wipe(2); s.wipe(1); s.Nodes[0].DiskLow = true }, finding.NoMajority, "skiff quorum recover"},
		"empty elsewhere": {func() {
			s.wipe(2)
			s.Nodes[2].Address = "new:1"
		}, finding.LostDisk, "`skiff quorum replace 103@new:1`"},
		"wrong cluster": {func() { s.Nodes[2].Cluster = "Y" }, finding.WrongCluster, "mount the volume of cluster X on node 103"},
		"full disk":     {func() { s.Nodes[2].DiskLow = true }, finding.Disk, "the disk of node 103 is nearly full"},
		"stalled disk": {func() {
			third().DiskStalled, s.Nodes[2].Ready = "disk: append", false
		}, finding.Disk, "node 103 is waiting for its disk"},
		"frozen by old build": {func() {
			third().NewestLevel, s.Nodes[2].Frozen = 0, true
		}, finding.Version, "node 103 runs an older build"},
		"frozen":         {func() { s.Nodes[2].Frozen = true }, finding.NotReady, "skiff log dump"},
		"not registered": {func() { third().NotRegistered = "no such host" }, finding.Address, "advertised.listeners"},
		"fast clock":     {func() { third().TimeMs += 1100 }, finding.Clock, "node 103 differs most"},
		"slow clock":     {func() { third().TimeMs -= 1100 }, finding.Clock, "node 103 differs most"},
		"slow response": {func() {
			third().TimeMs += 5000
			s.Nodes[2].Response.Received = time.UnixMilli(third().GetTimeMs())
		}, "", ""},
		"expired majority": {func() {
			fail(expired, 1, 2)
		}, finding.Certificate, "`skiff pki renew` and install the new files for node 102"},
		"our own certificate": {func() { fail(unknownCA, 0, 1, 2) }, finding.Certificate, "give this command a certificate"},
		"second quorum":       {func() { third().SecondQuorum = "lineages 1/x and 2/y" }, finding.TwoQuorums, "1/x and 2/y"},
		"two controllers": {func() {
			s.Nodes[2].Active, s.Nodes[2].Lineage = true, "2/y"
		}, finding.TwoQuorums, "1/x, and node 103 at c3:9093 controls lineage 2/y"},
		"rolled back": {func() {
			third().RolledBack = "broker 1 is ahead"
		}, finding.RolledBack, "recover --voters 101@c1:9093,102@c2:9093,103@c3:9093 --dry-run"},
	} {
		t.Run(name, func(t *testing.T) {
			s = examinedQuorum(3)
			c.change()
			checkCause(t, s.problems(), c.kind, c.text)
		})
	}
}

// For all mixes of healthy, stopped and wiped nodes, doctor must agree with status, and must not put a change of
// members or a recovery first when it would be refused.
func TestDoctorAdvisesOnlyWhatIsPossible(t *testing.T) {
	const voters, combinations = 5, 3 * 3 * 3 * 3 * 3
	for c := range combinations {
		s := examinedQuorum(voters)
		for i, rest := 0, c; i < voters; i, rest = i+1, rest/3 {
			[]func(int){func(int) {}, s.silence, s.wipe}[rest%3](i)
		}
		list := s.problems()
		if (len(list) == 0) != (s.verdict().Code == 0) {
			t.Errorf("combination %d: doctor has %d problems, and status has %+v", c, len(list), s.verdict())
		}
		for _, p := range list {
			if s.ActiveID >= 0 && strings.Contains(p.Fix, "recover") || s.ActiveID < 0 && p.Kind == finding.LostDisk {
				t.Errorf("combination %d with controller %d: %+v", c, s.ActiveID, p)
			}
		}
	}
}

// A rolling restart waits until `skiff quorum status` exits with 0, so a problem that costs no vote must not fail it.
func TestALatentProblemLeavesTheQuorumHealthy(t *testing.T) {
	for name, change := range map[string]func(*quorumv1.StatusResponse){
		"clock":          func(st *quorumv1.StatusResponse) { st.TimeMs += 1100 },
		"second quorum":  func(st *quorumv1.StatusResponse) { st.SecondQuorum = "lineages 1/x and 2/y" },
		"not registered": func(st *quorumv1.StatusResponse) { st.NotRegistered = "no such host" },
		"older build":    func(st *quorumv1.StatusResponse) { st.NewestLevel = fsm.NewestLevel - 1 },
	} {
		s := examinedQuorum(3)
		change(s.Nodes[2].Response.Status)
		if len(s.problems()) != 1 || s.verdict().Code != 0 {
			t.Errorf("%s: %d problems and %+v, want one problem and no error", name, len(s.problems()), s.verdict())
		}
		if s.Nodes[2].Ready = false; !strings.Contains(s.verdict().Cause, s.problems()[0].Cause) {
			t.Errorf("%s on a node that is not ready: %+v", name, s.verdict())
		}
	}
}

// examineNodes gives real nodes time to notice a fault, and returns the problems of the quorum.
func examineNodes(t *testing.T, c *quorumtest.Cluster) []*Finding {
	t.Helper()
	time.Sleep(25 * time.Second)
	cluster := inspect.New(configOf(c))
	defer cluster.Close()
	status, err := ExamineQuorum(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}
	return status.Problems
}

func TestDoctorFindsAChangedAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		checkCause(t, examineNodes(t, c), "", "")
		for _, n := range c.Nodes {
			c.Crash(n)
			c.Move(n)
		}
		for _, n := range c.Nodes {
			c.Start(n)
		}
		checkCause(t, examineNodes(t, c), finding.Address, "`skiff quorum set-address 101@c1:9094`")
	})
}

func TestDoctorFindsADiskOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, other := quorumtest.New(t, 3, nil), quorumtest.New(t, 1, nil)
		other.Crash(other.Nodes[0])
		n := c.Nodes[0]
		c.Crash(n)
		n.Dir = other.Nodes[0].Dir // as the only voter of that cluster, the node also becomes an active controller
		c.Start(n)
		checkCause(t, examineNodes(t, c), finding.WrongCluster, "node 101 at c1:9093 belongs to cluster")
	})
}

func TestNoCommandAdvisesToStartARunningNode(t *testing.T) {
	check := func(s Quorum, kind finding.Kind, want string) {
		t.Helper()
		checkCause(t, s.problems(), kind, want)
		if fix := s.verdict().Fix; !strings.Contains(fix, want) {
			t.Errorf("status advises %q, want %q", fix, want)
		}
	}
	for err, want := range map[error]string{
		dialError(quorumv1.DialFailure_DIAL_FAILURE_TLS_REQUIRED):      "SKIFF_COMMAND_CONFIG",
		dialError(quorumv1.DialFailure_DIAL_FAILURE_TLS_UNSUPPORTED):   "controller.tls=required",
		dialError(quorumv1.DialFailure_DIAL_FAILURE_SERVER_UNKNOWN_CA): "the cluster's CA",
		dialError(quorumv1.DialFailure_DIAL_FAILURE_SERVER_HOST_NAME):  "host name",

		&client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED}: "a super user",
	} {
		s := examinedQuorum(3)
		for i := range s.Nodes {
			s.silence(i)
			s.Nodes[i].Response.Err = err
			check(s, finding.Certificate, want)
		}
	}
	s := examinedQuorum(3)
	s.wipe(2)
	s.Nodes[2].ID = 104
	check(s, finding.Address, "correct node.id")
}

func TestInterruptedRecoveryDoesNotLookLikeAnEmptyDisk(t *testing.T) {
	s := examinedQuorum(3)
	s.wipe(2)
	s.Nodes[2].State, s.Nodes[2].Directory = inspect.NodePrepared, "disk2"
	checkCause(t, s.problems(), finding.NotReady, "skiff quorum recover")
	if trouble := s.TroubleOf(s.Nodes[2]); strings.Contains(trouble, "empty") {
		t.Errorf("TROUBLE is %q", trouble)
	}
}

func TestDoctorFindsADiskFromABackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		n, backup := c.Nodes[2], filepath.Join(t.TempDir(), "backup")
		c.Crash(n)
		if err := os.CopyFS(backup, os.DirFS(n.Dir)); err != nil {
			t.Fatal(err)
		}
		c.Await("another controller", func() bool { return c.Active() != nil })
		c.Start(n) // it acknowledges its own new registration
		checkCause(t, examineNodes(t, c), "", "")
		c.Crash(n)
		n.Dir = backup
		c.Start(n)
		checkCause(t, examineNodes(t, c), finding.LostDisk, "skiff quorum rejoin")
	})
}

func TestDoctorExplainsAFencedBroker(t *testing.T) {
	fenced := &fsm.Broker{ID: 2, Fenced: true}
	for kind, b := range map[finding.Kind]probedBroker{
		finding.NodeDown:    {Broker: fenced, dialError: errors.New("connection refused")},
		finding.NotReady:    {Broker: fenced},
		finding.Refused:     {Broker: fenced, dialError: errors.New("connection refused"), refusal: "its disk is empty"},
		finding.Certificate: {Broker: fenced, dialError: dialError(quorumv1.DialFailure_DIAL_FAILURE_SERVER_UNKNOWN_CA)},
	} {
		checkCause(t, []*Finding{b.problem(nil)}, kind, "broker 2")
	}
}

func TestDoctorRemembersTheCertificateOfAStoppedBroker(t *testing.T) {
	now, refused := time.Now(), dialError(quorumv1.DialFailure_DIAL_FAILURE_REFUSED)
	for _, c := range []struct {
		last      *quorumv1.ListenerCertificate
		dialError error
		kind      finding.Kind
		text      string
	}{
		{&quorumv1.ListenerCertificate{ExpiresMs: now.UnixMilli() - 1}, refused, finding.Certificate, "expired at"},
		{&quorumv1.ListenerCertificate{ReloadError: "unknown authority"}, refused, finding.Certificate, "unknown authority"},
		{&quorumv1.ListenerCertificate{
			ReloadError: "unknown authority",
		}, errors.New("timeout"), finding.NodeDown, "timeout\ncheck its machine and the network"},
		{&quorumv1.ListenerCertificate{ExpiresMs: now.UnixMilli() + 1}, refused, finding.NodeDown, "does not answer"},
	} {
		b := &probedBroker{Broker: &fsm.Broker{ID: 2, Fenced: true}, dialError: c.dialError, healthAge: time.Hour}
		b.health = &quorumv1.BrokerHealth{Certificates: []*quorumv1.ListenerCertificate{c.last}}
		checkCause(t, (&brokerSurvey{image: goldenImage(t), brokers: []*probedBroker{b}, now: now}).causes(), c.kind, c.text)
	}
}

func goldenImage(t *testing.T) *fsm.Image {
	file, err := os.Open("../../../../fsm/testdata/golden/9-full.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	img, err := fsm.ReadSnapshot(file)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func TestDoctorFindsFailedDirectoriesAndLeaderlessPartitions(t *testing.T) {
	img := goldenImage(t)
	var partitions, disks Report
	(&brokerSurvey{image: img}).addTo(&partitions)
	checkCause(t, partitions.Problems, finding.NotReady, "skiff explain b.b-3")
	(&brokerSurvey{image: img, brokers: []*probedBroker{{Broker: &fsm.Broker{ID: 4, Directories: []fsm.UUID{{0xff}}}}}}).addTo(&disks)
	checkCause(t, disks.Problems, finding.Disk, "broker 4 has 1 replicas in a failed log directory")
}

func checkCause(t *testing.T, list []*Finding, kind finding.Kind, text string) {
	t.Helper()
	first := Finding{}
	if len(list) > 0 {
		first = *list[0]
	}
	if first.Kind != kind || !strings.Contains(first.Cause+"\n"+first.Fix, text) {
		t.Errorf("got %+v, want %q with %q", first, kind, text)
	}
}

func TestAdviceDuringAReplacement(t *testing.T) {
	s := examinedQuorum(3)
	s.Changes = []inspect.MemberChange{
		{ID: 103, Directory: "disk2", Address: "c3:9093", Role: "voter", Leaving: true},
		{ID: 103, Directory: "new", Address: "new:1", Role: "learner"},
	}
	checkCause(t, s.problems(), finding.NotReady,
		"`skiff quorum replace 103@new:1`; to keep the old node, run `skiff quorum replace 103@c3:9093`")

	// Without a controller, the learner must not look like a node with the wrong directory.
	s = examinedQuorum(3)
	s.silence(1)
	s.ActiveID, s.Nodes[0].Active, s.Nodes[2].Directory, s.Nodes[2].Role = -1, false, "new", "learner"
	checkCause(t, s.problems(), finding.NoMajority,
		"node 102 does not answer; the replacement of node 103 does not vote yet")

	// A learner at the voter's address shows that the old disk is gone. With a second lost disk, no controller will come.
	s.wipe(1)
	s.ActiveID, s.Nodes[0].Active = -1, false
	checkCause(t, s.problems(), finding.NoMajority, "2 of 3 voters have lost their disks (102,103)")
	s.Nodes[2].Address = "new:1" // the old node may only be stopped
	checkCause(t, s.problems(), finding.NoMajority, "1 of 3 voters can vote")
}

func TestTheAdviceOfALocalClusterComesFirst(t *testing.T) {
	const want = "run `skiff node resume x`"
	s := examinedQuorum(3)
	s.local = inspect.LocalFixes{Cluster: next(want), Nodes: map[int32]advice.Step{103: next(want)}}
	for i, kind := range []finding.Kind{finding.NodeDown, finding.NoMajority, finding.NodeDown} {
		s.silence(2 - i)
		checkCause(t, s.problems(), kind, want)
	}
	b := probedBroker{Broker: &fsm.Broker{}, localFix: next(want)}
	checkCause(t, []*Finding{b.problem(nil)}, finding.NodeDown, want)
}
