package operations

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/recovery"
	"github.com/skiffmq/skiff/test/harness"
)

var recoveries = flag.Int("recoveries", 2, "number of random runs of TestTwoOfThreeDisksAreDestroyed")

// brokerFate is what happens to a broker around the loss of the majority.
type brokerFate int

const (
	brokerRuns brokerFate = iota
	// brokerLags misses the last changes, and runs again during the recovery.
	brokerLags
	// brokerReportsAndStops has all changes, but stops after it has reported its position.
	brokerReportsAndStops
	// brokerStaysDown stops early and starts after the recovery.
	brokerStaysDown
	brokerFates
)

// disaster is one run. quorum holds the names of the quorum nodes, the survivor first.
type disaster struct {
	*harness.Cluster
	t      *testing.T
	rand   *rand.Rand
	tool   *client.Client
	quorum []string
	fates  [3]brokerFate
	truth  groundTruth
}

// Each run destroys two quorum disks, recovers, and compares the report with copies of all three disks. The seed
// decides how far the survivor and each broker lag behind.
func TestTwoOfThreeDisksAreDestroyed(t *testing.T) {
	t.Parallel()
	for seed := 1; seed <= *recoveries; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			d := newDisaster(t, seed)
			skiff(t, d.Cluster, "topic", "create", "orders", "--partitions", "3")
			load := harness.StartLoad(t, d.BootstrapServers(), "orders", 3, 30)
			d.destroy(seed)
			d.prepareBrokers()
			if seed%12 == 2 && *recoveries > 2 { // these runs can lose metadata; a dry run waits 10 s for the stopped broker
				d.checkDryRun()
			}
			began := time.Now()
			report := d.recover()
			if !report.Complete() {
				d.checkConfirmIsWithheld()
			}
			for _, name := range d.brokers(brokerReportsAndStops, brokerStaysDown) {
				d.StartNode(name)
			}
			skiff(t, d.Cluster, "quorum", "awaiting", "--wait", "--timeout", "55s")
			skiff(t, d.Cluster, "quorum", "confirm", "--timeout", "55s")
			load.AwaitProgress(t)
			took := time.Since(began).Round(time.Second / 10)
			if took > time.Minute && *recoveries > 2 { // by default, the runs share the machine with other tests
				t.Errorf("the recovery took %s, want at most a minute", took)
			}
			t.Logf("serving after %s; the disks ended at %d (survivor), %d and %d\n%s", took,
				len(d.truth.disks[0])-1, len(d.truth.disks[1])-1, len(d.truth.disks[2])-1, report)
			if err := d.truth.check(report); err != nil {
				t.Errorf("the report is wrong: %v", err)
			}
			if seed%12 == 1 { // the survivor has an overwritten tail, and all brokers lag
				d.truth.checkHardestCase(t, *report)
			}
			d.writeSome()
			d.AwaitAgreement(patience)
			t.Log(load.End(t, d.BootstrapServers()))
		})
	}
}

func newDisaster(t *testing.T, seed int) *disaster {
	t.Helper()
	d := &disaster{Cluster: harness.Start(t, harness.Options{}), t: t, rand: rand.New(rand.NewPCG(uint64(seed),
		0)), quorum: []string{"c1", "c2", "c3"}}
	d.truth.acknowledged = map[int64]time.Time{}
	var err error
	if d.tool, err = client.New(client.Config{Controllers: d.Controllers()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.tool.Close() })
	random := func() brokerFate { return brokerFate(d.rand.IntN(int(brokerFates))) }
	d.fates = [][3]brokerFate{{brokerRuns, brokerRuns, brokerRuns}, {brokerLags, brokerLags, brokerLags}, {
		brokerLags, brokerReportsAndStops, brokerLags,
	}, {random(), random(), random()}}[seed%4]
	return d
}

// brokers returns the names of the brokers that have one of the fates.
func (d *disaster) brokers(fates ...brokerFate) (names []string) {
	for i, fate := range d.fates {
		if slices.Contains(fates, fate) {
			names = append(names, fmt.Sprint("b", i+1))
		}
	}
	return names
}

// write changes the metadata once.
func (d *disaster) write(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(d.t.Context(), timeout)
	defer cancel()
	resp, err := d.tool.AlterConfigs(ctx, &controllerv1.AlterConfigsRequest{Resources: []*controllerv1.AlterConfigsResource{{
		Type: int32(fsm.TopicResource("orders").Type), Name: "orders", Changes: []*controllerv1.ConfigChange{{
			Key: "retention.ms", Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET,
			Value: new(fmt.Sprint(1<<32 + d.rand.Int64N(1<<32))),
		}},
	}}})
	if err != nil {
		return err
	}
	if refused := resp.GetResources()[0].GetError(); refused != nil {
		return errors.New(refused.GetMessage())
	}
	d.truth.acknowledged[resp.GetMetadataOffset()] = time.Now()
	return nil
}

func (d *disaster) writeSome() {
	for range 2 + d.rand.IntN(4) {
		harness.Eventually(d.t, patience, "a metadata change", func() error { return d.write(patience) })
	}
}

// destroy plays the last moments of the old quorum, and replaces two nodes by empty ones.
func (d *disaster) destroy(seed int) {
	d.writeSome()
	d.AwaitAgreement(patience)
	for _, name := range d.brokers(brokerLags, brokerStaysDown) {
		d.Kill(name)
		d.writeSome()
	}
	d.chooseSurvivor(d.quorum[d.rand.IntN(3)])
	switch seed % 3 {
	case 1:
		d.overwriteSurvivorsTail()
	case 2:
		d.Kill(d.quorum[0])
	}
	d.writeSome()
	d.Kill(d.quorum[1])
	d.Kill(d.quorum[2])
	for i, name := range d.quorum[1:] {
		kept := filepath.Join(d.Dir(), name+".destroyed")
		if err := os.Rename(d.Node(name).Data, kept); err != nil {
			d.t.Fatal(err)
		}
		d.truth.disks[i+1] = readRecords(d.t, kept)
		d.StartNode(name)
	}
	if seed%3 != 0 {
		d.StartNode(d.quorum[0])
	}
}

func (d *disaster) chooseSurvivor(name string) {
	i := slices.Index(d.quorum, name)
	d.quorum[0], d.quorum[i] = d.quorum[i], d.quorum[0]
}

// overwriteSurvivorsTail stops the survivor with an uncommitted entry. The other two nodes then commit different
// records at all offsets of that entry, and at least one more.
func (d *disaster) overwriteSurvivorsTail() {
	harness.Eventually(d.t, patience, "the leader has an uncommitted entry", d.leaveUncommittedEntry)
	for end := d.logEnd(0); slices.Max(slices.Collect(maps.Keys(d.truth.acknowledged))) < int64(end); {
		d.writeSome()
	}
}

// leaveUncommittedEntry makes the leader the survivor, and stops it with an entry that the others never get. On a busy
// machine the leader can step down before it appends the entry. All nodes then run again, and the result is an error.
func (d *disaster) leaveUncommittedEntry() error {
	d.chooseSurvivor(d.ActiveController())
	d.Pause(d.quorum[1])
	d.Pause(d.quorum[2])
	d.t.Logf("the change without a majority: %v", d.write(time.Second))
	for _, name := range d.quorum {
		d.Kill(name)
	}
	ahead := d.logEnd(0) > max(d.logEnd(1), d.logEnd(2))
	d.StartNode(d.quorum[1])
	d.StartNode(d.quorum[2])
	if ahead {
		return nil
	}
	d.StartNode(d.quorum[0])
	d.writeSome() // the client finds the new leader
	return errors.New("the leader has stepped down first")
}

// logEnd returns the next metadata offset in the log of the stopped node d.quorum[i].
func (d *disaster) logEnd(i int) int { return len(readRecords(d.t, d.Node(d.quorum[i]).Data)) }

// prepareBrokers brings the brokers into their state for the recovery.
func (d *disaster) prepareBrokers() {
	for _, name := range d.brokers(brokerLags) {
		d.StartNode(name)
	}
	conn, err := grpc.NewClient("passthrough:///"+d.Node(d.quorum[1]).Addresses[0],
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		d.t.Fatal(err)
	}
	defer conn.Close()
	harness.Eventually(d.t, patience, "the running brokers report", func() error {
		found, err := quorumv1.NewRecoveryServiceClient(conn).Inspect(d.t.Context(), &quorumv1.InspectRequest{})
		if err != nil || len(found.GetBrokers()) < 3-len(d.brokers(brokerStaysDown)) {
			return errors.Join(fmt.Errorf("%d reports", len(found.GetBrokers())), err)
		}
		for _, b := range found.GetBrokers() {
			img, trouble, err := metadata.ReadImage(filepath.Join(d.Node(d.BrokerNode(b.GetBrokerId())).Data, "metadata"))
			if err != nil || trouble != nil || img.NextOffset() != b.GetApplied().GetNextMetadataOffset() {
				return errors.Join(fmt.Errorf("the report %v does not match the broker's disk", b), err, trouble)
			}
			d.truth.reported = max(d.truth.reported, img.NextOffset())
			if d.fates[b.GetBrokerId()-1] != brokerReportsAndStops {
				d.truth.available = max(d.truth.available, img.NextOffset())
			}
		}
		return nil
	})
	for _, name := range d.brokers(brokerReportsAndStops) {
		d.Kill(name)
	}
	for _, name := range d.brokers(brokerReportsAndStops, brokerStaysDown) {
		d.truth.absent = append(d.truth.absent, d.Node(name).ID)
	}
}

// recover runs the command and completes the truth.
func (d *disaster) recover() *recovery.Report {
	result := recoverQuorum(d.t, d.Cluster, d.quorum)
	survivor := d.Node(d.quorum[0])
	d.truth.disks[0] = readRecords(d.t, filepath.Join(survivor.Data, "before-recovery-"+result.PlanID))
	harness.Eventually(d.t, patience, "the survivor's status", func() error {
		s, err := d.tool.QuorumStatus(d.t.Context(), survivor.Addresses[0])
		copy(d.truth.recovered[:], s.GetPlan().GetSnapshot().GetSourceDigest())
		return err
	})
	return result.Report
}

// checkDryRun checks that a dry run exits with 10 exactly if it reports a loss.
func (d *disaster) checkDryRun() {
	result, unhealthy := d.recoverWith("--dry-run")
	if unhealthy == result.Report.Lost.Empty() {
		d.t.Errorf("the exit code does not match the report:\n%s", result.Report)
	}
	d.t.Logf("the dry run exited with 10: %t", unhealthy)
}

// checkConfirmIsWithheld repeats an incomplete recovery with --confirm.
func (d *disaster) checkConfirmIsWithheld() {
	if result, unhealthy := d.recoverWith("--confirm"); result.Confirmed || !unhealthy {
		d.t.Errorf("confirmed: %t, exit code 10: %t; want false, true", result.Confirmed, unhealthy)
	}
}

// recoverWith repeats the command until it exits with 0 or 10. unhealthy is true for 10.
func (d *disaster) recoverWith(option string) (result recoverOutput, unhealthy bool) {
	harness.Eventually(d.t, patience, "recover "+option, func() error {
		out, err := d.Skiff("quorum", "recover", "-o", "json", "--voters", voterList(d.Cluster, d.quorum), option)
		stopped, failed := errors.AsType[*exec.ExitError](err)
		if unhealthy = failed && stopped.ExitCode() == exit.CodeUnhealthy; err != nil && !unhealthy {
			return err
		}
		return json.Unmarshal([]byte(out), &result)
	})
	return result, unhealthy
}

type recoverOutput struct {
	PlanID    string           `json:"plan_id"`
	Confirmed bool             `json:"confirmed"`
	Report    *recovery.Report `json:"report"`
	Warnings  []string         `json:"warnings"`
}

// voterList returns the value of --voters for the named nodes.
func voterList(c *harness.Cluster, nodes []string) string {
	var voters []string
	for _, name := range nodes {
		voters = append(voters, fmt.Sprintf("%d@%s", c.Node(name).ID, c.Node(name).Addresses[0]))
	}
	return strings.Join(voters, ",")
}

func recoverQuorum(t *testing.T, c *harness.Cluster, nodes []string, flags ...string) (result recoverOutput) {
	t.Helper()
	out := skiff(t, c, append([]string{"quorum", "recover", "-o", "json", "--voters", voterList(c, nodes)}, flags...)...)
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatal(err)
	}
	return result
}

// The only quorum disk of a cluster with TLS, SASL and ACLs is lost.
func TestSecureClusterIsRecoveredFromItsBroker(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Secure: true})
	skiff(t, c, "topic", "create", "orders")
	c.AwaitAgreement(patience)
	node, old := c.Node("c1"), filepath.Join(c.Dir(), "c1.destroyed")
	c.Kill("c1")
	if err := os.Rename(node.Data, old); err != nil {
		t.Fatal(err)
	}
	c.StartNode("c1")
	planned := recoverQuorum(t, c, []string{"c1"}, "--dry-run", "--witness", old, "--witness", c.Node("b1").Data)
	if r := planned.Report; r.Source != "directory "+old || !r.Complete() || planned.PlanID != "" {
		t.Errorf("the dry run with witnesses:\n%s", r)
	}
	harness.Eventually(t, patience, "the broker reports, and responds to the tool", func() error {
		if warnings := recoverQuorum(t, c, []string{"c1"}, "--dry-run").Warnings; len(warnings) > 0 {
			return errors.New(warnings[0])
		}
		return nil
	})
	_, err := c.Skiff("quorum", "init", "--timeout", "50s", "--voters", fmt.Sprintf("%d@%s", node.ID, node.Addresses[0]))
	text := fmt.Sprint(err)
	if !strings.Contains(text, "exit status 78") || !strings.Contains(text, planned.Report.ClusterID) {
		t.Fatalf("init: %v", err)
	}
	done := recoverQuorum(t, c, []string{"c1"}, "--confirm")
	if r := done.Report; r.Source != "broker 1" || !done.Confirmed {
		t.Errorf("confirmed: %t, report:\n%s", done.Confirmed, r)
	}
	awaitPrinted(t, c, "`skiff pki deny skiff://local/controller/101 --except NEW_CERTIFICATE_FILE`",
		"quorum", "recover", "--voters", voterList(c, []string{"c1"}))
	skiff(t, c, "quorum", "awaiting", "--wait", "--timeout", "55s")
	c.AwaitAgreement(patience)
	skiff(t, c, "topic", "describe", "orders")
}
