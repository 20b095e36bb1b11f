package operations

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/test/harness"
)

var kafkaTools = flag.String("kafka-tools", harness.InstalledClients("java"),
	"directory with the jars of Kafka's tools")

// kafkaToolSection needs Java. Without -kafka-tools, a Go client sends the same requests.
const kafkaToolSection = "Use Kafka's quorum tool"

// TestOperationsPage creates the situations of the pageFiles and follows the pages. The scenarios mostly wait for
// timers, so all run at once, each on its own cluster.
func TestOperationsPage(t *testing.T) {
	manifests := harness.InChapter(t, guides+"kubernetes.md", manifestsChapter)
	p := newPage(append(harness.ReadBlocks(t, pageFiles...), manifests...))
	scenarios := map[string]func(*operator){
		"brokers": (*operator).manageBrokers, "voters": (*operator).changeVoters, "disks": (*operator).loseDisks,
		"kubernetes": (*operator).joinAndMove, "kafka": (*operator).useKafkaRequests,
		"majority": (*operator).loseMajority, "split": (*operator).splitQuorum,
	}
	var running sync.WaitGroup
	var finished atomic.Int32
	for name, scenario := range scenarios {
		running.Go(func() {
			finish := sync.OnceFunc(func() { finished.Add(1) })
			run := func() (repeated page) {
				t.Run(name, func(t *testing.T) {
					o := &operator{site: newSite(t), page: p}
					o.follow("Operating a cluster")
					scenario(o)
					repeated = o.repeated
					finish()
				})
				return repeated
			}
			for _, c := range alwaysRepeated(run) {
				t.Errorf("a command failed at its first attempt on %d clusters; correct it, or add a wait to the page: %s",
					scenarioRunsMax, c)
			}
		})
	}
	running.Wait()
	if int(finished.Load()) == len(scenarios) {
		for _, command := range p.missed(kafkaToolSection) {
			t.Errorf("no scenario runs %s", command)
		}
	}
}

func (o *operator) addQuorum() {
	for i, name := range o.bootstrap {
		o.add(name, int32(101+i))
	}
}

// initQuorum starts and initialises three quorum nodes.
func (o *operator) initQuorum(flags string) {
	o.addQuorum()
	o.run("skiff quorum init --new-cluster --voters 101@c1.example:9093,102@c2.example:9093,103@c3.example:9093 " + flags)
	o.awaitVoters("c1", "c2", "c3")
}

// listedBroker is a row of `skiff broker list`.
type listedBroker struct {
	ID       int32  `json:"id"`
	State    string `json:"state"`
	Replicas int    `json:"replicas"`
	OutOfISR int    `json:"out_of_isr"`
}

func (b listedBroker) healthy() bool { return b.State == "active" && b.OutOfISR == 0 }

func (o *operator) awaitBroker(id int32, ok func(listedBroker) bool) {
	o.t.Helper()
	harness.Eventually(o.t, patience, fmt.Sprint("the state of broker ", id), func() error {
		var list []listedBroker
		o.must(json.Unmarshal([]byte(o.run("skiff broker list -o json 2>/dev/null")), &list))
		if !slices.ContainsFunc(list, func(b listedBroker) bool { return b.ID == id && ok(b) }) {
			return fmt.Errorf("the brokers are %+v", list)
		}
		return nil
	})
}

func (o *operator) addBroker(id int32) {
	o.t.Helper()
	o.add(fmt.Sprint("b", id), id)
	o.awaitBroker(id, listedBroker.healthy)
}

// awaitRefusal waits until a machine's process has exited with code 78.
func (o *operator) awaitRefusal(name string) {
	o.t.Helper()
	if code := o.awaitExit(name); code != exit.CodeRefused {
		o.t.Fatalf("%s exited with code %d, want %d", name, code, exit.CodeRefused)
	}
}

func (o *operator) manageBrokers() {
	o.initQuorum("--level 4")
	o.addBroker(1)
	o.addBroker(2)
	o.run("skiff topic describe orders || skiff topic create orders --partitions 3 --replication-factor 2")
	seeds := []string{o.address("b1"), o.address("b2")}
	load := harness.StartLoad(o.t, seeds, "orders", 3, 50)
	o.run("cp b1.properties broker.properties")
	for _, section := range []string{"Configuration", "Install the new build", "Raise the level", "Check the health", "Backup"} {
		o.follow(section)
	}
	o.machine = "b2"
	o.run("systemctl restart skiff-brokerd")
	o.awaitBroker(2, listedBroker.healthy)
	o.follow("Rolling restart")

	o.addBroker(3)
	o.follow("Add a broker")
	o.awaitBroker(3, func(b listedBroker) bool { return b.Replicas > 0 && b.healthy() })
	o.loseDisk("b3")
	o.awaitBroker(3, func(b listedBroker) bool { return b.State == "fenced" })
	o.follow("Lose a broker disk")
	o.start("b3")
	o.awaitBroker(3, listedBroker.healthy)

	o.follow("Remove a broker")
	o.awaitRefusal("b3")
	o.follow("Free disk space")
	o.t.Log(load.End(o.t, seeds))
}

func (o *operator) changeVoters() {
	o.initQuorum("")
	o.add("new3", 103)
	o.follow("Replace a quorum node")
	o.awaitVoters("c1", "c2", "new3")
	o.awaitRefusal("c3")

	o.add("c4", 104)
	o.add("c5", 105)
	o.open("Add or remove a quorum node")
	o.runThrough("--dry-run")
	o.awaitVoters("c1", "c2", "new3", "c4", "c5")
	o.runRest()
	o.awaitVoters("c1", "c2", "new3")
	o.awaitRefusal("c4")
	o.awaitRefusal("c5")
}

func (o *operator) loseDisks() {
	o.initQuorum("")
	o.loseDisk("c3")
	o.follow("Recovery")
	o.follow("Lose a quorum disk")
	o.awaitVoters("c1", "c2", "c3")

	const rejoin = "skiff quorum rejoin --data-dir /var/lib/skiff/quorum"
	o.expect(o.run(rejoin+" # exit code 1"), "stop the node first")
	o.signal("c3", syscall.SIGKILL)
	o.run("head -c 65536 /dev/zero >c3/raft/raft.db")
	o.start("c3")
	o.awaitRefusal("c3")
	o.expect(o.run(rejoin+" --controllers off.example:9093 --timeout 200ms # exit code 78"), "no active controller")
	o.open("Repair a quorum directory")
	o.runThrough("--dry-run")
	o.run("test -e c3/meta -a ! -e c3/rejoin")
	o.runThrough("rejoin")
	o.expect(o.run(rejoin), "already set aside")
	o.runRest()
	o.awaitVoters("c1", "c2", "c3")
	o.run("test -e c3/aside-*/raft/raft.db")
}

func (o *operator) loseMajority() {
	o.initQuorum("")
	o.addBroker(1)
	o.run("skiff topic describe orders || skiff topic create orders --partitions 1 --replication-factor 1")
	seeds := []string{o.address("b1")}
	load := harness.StartLoad(o.t, seeds, "orders", 1, 50)
	o.loseDisk("c2")
	o.loseDisk("c3")
	o.start("c2")
	o.start("c3")
	o.follow("Lose the majority")
	o.awaitVoters("c1", "c2", "c3")
	load.AwaitProgress(o.t)
	o.t.Log(load.End(o.t, seeds))
}

// splitQuorum recovers node 101 while the others work. Each side has moved to addresses that the other cannot find,
// which has the effect of a network partition.
func (o *operator) splitQuorum() {
	o.initQuorum("")
	o.moveQuorum()
	o.start("c1")
	o.bootstrap = []string{"new2", "new3"}
	o.start("c2")
	o.start("c3")
	o.run("skiff quorum recover --voters 101@new1.example:9093 --lost 102,103 --confirm")
	o.awaitVoters("c1")
	o.awaitTwoQuorums("new1",
		`two quorums: node 10[23] at \S+ controls lineage 1/\S+ and node 101 at \S+ controls lineage 2/`)

	o.awaitEstablished("new2", "new3")
	o.signal("c1", syscall.SIGTERM)
	o.machines["c1"].host = "c1" // the majority dials this address, so the partition heals
	o.start("c1")
	o.awaitTwoQuorums("c1", `the original with lineage 1/\S+ on node 10[23], and a recovered one with lineage 2/`)
	o.run("export SKIFF_CONTROLLERS=c1.example:9093,new2.example:9093,new3.example:9093")
	o.follow("Two quorums")
	o.awaitVoters("c1", "c2", "c3")
}

// awaitTwoQuorums waits until doctor, which reaches both sides, names both lineages. Either side may be in an election.
func (o *operator) awaitTwoQuorums(recoveredHost, pattern string) {
	both := regexp.MustCompile(pattern)
	harness.Eventually(o.t, patience, "doctor names both quorums", func() error {
		out := o.run("skiff doctor -o json --controllers " + recoveredHost +
			".example:9093,new2.example:9093,new3.example:9093 # exit code 10")
		if !both.MatchString(out) {
			return fmt.Errorf("it reports %s", out)
		}
		return nil
	})
}

// moveQuorum kills the quorum nodes and gives them new addresses.
func (o *operator) moveQuorum() {
	for i, name := range o.bootstrap {
		o.signal(name, syscall.SIGKILL)
		o.machines[name].host = fmt.Sprint("new", i+1)
	}
}

func (o *operator) joinAndMove() {
	o.quorumSettings = []string{"controller.quorum.auto.join.enable=true", "refusal.stay=true"}
	o.addQuorum()
	o.expect(o.run(
		"skiff quorum apply --no-init --voters 101@c1.example:9093,102@c2.example:9093,103@c3.example:9093 # exit code 78"),
		"--no-init forbids")
	o.follow(manifestsChapter)
	o.awaitVoters("c1", "c2", "c3")
	o.loseDisk("c2")
	wiped := time.Now()
	o.start("c2")
	o.awaitVoters("c1", "c2", "c3")
	o.t.Logf("the wiped node votes again after %s", time.Since(wiped).Round(100*time.Millisecond))
	o.follow(manifestsChapter)

	o.moveQuorum()
	for _, name := range o.bootstrap {
		o.start(name)
	}
	o.follow("Move to other hosts")
	o.awaitVoters("c1", "c2", "c3")
	o.expect(o.run("skiff quorum set-address 102@new1.example:9093 # exit code 78"), "is node 101, not node 102")
}

func (o *operator) useKafkaRequests() {
	o.initQuorum("")
	o.addBroker(1)
	o.add("c4", 104)
	status, err := o.status("c4")
	o.must(err)
	if directory := fsm.UUID(status.GetDirectoryId()); *kafkaTools != "" {
		o.useKafkaTool(directory)
	} else {
		o.useKafkaClient(directory)
	}
	o.awaitVoters("c1", "c2", "c3")
	o.awaitRefusal("c4")
}

func (o *operator) useKafkaTool(directory fsm.UUID) {
	o.must(os.Link(o.machines["c4"].config, filepath.Join(o.dir, "controller.properties")))
	endpoint := "CONTROLLER://" + o.address("c4")
	o.open(kafkaToolSection)
	o.expect(o.runThrough("add-controller"),
		fmt.Sprintf("Added controller 104 with directory id %s and endpoints: %s", directory, endpoint))
	o.awaitVoters("c1", "c2", "c3", "c4")
	o.expect(o.runThrough("--status"),
		fmt.Sprintf(`CurrentVoters: .*{"id": 104, "directoryId": "%s", "endpoints": \["%s"\]}.*\nCurrentObservers: +\[{"id": 1,`,
			directory, endpoint))
	o.expect(o.runThrough("--replication"), fmt.Sprintf(`104\s+%s\s.*(Follower|Leader)`, directory))
	o.expect(o.runThrough("remove-controller"), "Removed +KRaft controller 104")
	o.runRest()
}

// useKafkaClient repeats each request until its error shows that the change is done.
func (o *operator) useKafkaClient(directory fsm.UUID) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(o.address("b1")))
	o.must(err)
	defer cl.Close()
	listener := kmsg.AddRaftVoterRequestListener{Name: "CONTROLLER", Host: "127.0.0.1"}
	_, err = fmt.Sscanf(o.address("c4"), "127.0.0.1:%d", &listener.Port)
	o.must(err)
	add := &kmsg.AddRaftVoterRequest{
		VoterID: 104, VoterDirectoryID: directory, TimeoutMillis: 30_000,
		Listeners: []kmsg.AddRaftVoterRequestListener{listener},
	}
	harness.Eventually(o.t, patience, "DUPLICATE_VOTER", func() error {
		resp, err := add.RequestWith(o.t.Context(), cl.SeedBrokers()[0])
		if err == nil && resp.ErrorCode != kerr.DuplicateVoter.Code {
			return fmt.Errorf("error code %d", resp.ErrorCode)
		}
		return err
	})
	o.awaitVoters("c1", "c2", "c3", "c4")
	remove := &kmsg.RemoveRaftVoterRequest{VoterID: 104, VoterDirectoryID: directory}
	harness.Eventually(o.t, patience, "VOTER_NOT_FOUND", func() error {
		resp, err := remove.RequestWith(o.t.Context(), cl.SeedBrokers()[0])
		if err == nil && resp.ErrorCode != kerr.VoterNotFound.Code {
			return fmt.Errorf("error code %d", resp.ErrorCode)
		}
		return err
	})
}
