package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/harness"
)

// site is a cluster of separately started processes. Unlike `skiff up`, it can add machines and change addresses.
type site struct {
	t   *testing.T
	dir string
	// sh is the operator's shell on every machine.
	sh *harness.Shell
	// addresses maps host names, such as "c1", to loopback addresses.
	addresses map[string]string
	machines  map[string]*siteMachine
	// bootstrap and quorumSettings go into the configuration of the machines that start next.
	bootstrap      []string
	quorumSettings []string
	// commands replaces the skiff binary on some machines.
	commands map[string][]string
}

// siteMachine runs one node. Ids above 100 are quorum nodes.
type siteMachine struct {
	id           int32
	host         string
	data, config string
	process      *harness.Process // the latest one
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{
		t: t, dir: harness.NewDir(t),
		addresses: map[string]string{}, machines: map[string]*siteMachine{}, bootstrap: []string{"c1", "c2", "c3"},
	}
	s.sh = harness.NewShell(t, s.dir)
	s.sh.Define("kafka-metadata-quorum.sh",
		fmt.Sprintf(`java -XX:TieredStopAtLevel=1 -cp %q org.apache.kafka.tools.MetadataQuorumCommand "$@"`,
			filepath.Join(*kafkaTools, "*")))
	s.must(os.Mkdir(filepath.Join(s.dir, "logs"), 0o700))
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// address returns the address of a host, and assigns it at the first call.
func (s *site) address(host string) string {
	if s.addresses[host] == "" {
		s.addresses[host] = harness.FreeAddress(s.t)
	}
	return s.addresses[host]
}

func (s *site) addressesOf(hosts []string) []string {
	var list []string
	for _, host := range hosts {
		list = append(list, s.address(host))
	}
	return list
}

// add starts a new machine with an empty directory.
func (s *site) add(name string, id int32) {
	s.t.Helper()
	s.machines[name] = &siteMachine{
		id: id, host: name, data: filepath.Join(s.dir, name), config: filepath.Join(s.dir, name+".properties"),
	}
	s.start(name)
}

// start starts a machine's process. For a quorum node it waits until the process responds or has exited.
func (s *site) start(name string) {
	s.t.Helper()
	m := s.machines[name]
	program, lines := "brokerd", []string{"listeners=PLAINTEXT://" + s.address(m.host), "log.dirs=" + m.data}
	if m.id > 100 {
		program, lines = "quorumd", append([]string{
			"process.roles=controller", "controller.listener.names=CONTROLLER", "listeners=CONTROLLER://" +
				s.address(m.host), "metadata.log.dir=" + m.data,
		}, s.quorumSettings...)
	}
	lines = append(lines, fmt.Sprint("node.id=", m.id), "admin.listeners=127.0.0.1:0",
		"controller.quorum.bootstrap.servers="+strings.Join(s.addressesOf(s.bootstrap), ","))
	s.must(os.WriteFile(m.config, []byte(strings.Join(lines, "\n")), 0o600))
	command := s.commands[name]
	if command == nil {
		command = []string{harness.Binary(s.t)}
	}
	s.launch(name, exec.Command(command[0], slices.Concat(command[1:], []string{program, "--config", m.config})...))
	harness.Eventually(s.t, patience, name+" starts", func() error {
		if m.id <= 100 || !m.process.Running() {
			return nil
		}
		_, err := s.status(name)
		return err
	})
}

func (s *site) launch(name string, cmd *exec.Cmd) {
	s.t.Helper()
	s.machines[name].process = harness.StartProcess(s.t, cmd, filepath.Join(s.dir, "logs", name+".log"))
}

// signal ends a machine's process, if it is running.
func (s *site) signal(name string, sig syscall.Signal) {
	s.t.Helper()
	if p := s.machines[name].process; p != nil {
		p.Stop(s.t, sig)
	}
}

// awaitExit returns the exit code of a machine's process.
func (s *site) awaitExit(name string) int {
	s.t.Helper()
	return s.machines[name].process.Wait(s.t)
}

// loseDisk kills a machine's process and deletes its directory.
func (s *site) loseDisk(name string) {
	s.t.Helper()
	s.signal(name, syscall.SIGKILL)
	s.must(os.RemoveAll(s.machines[name].data))
}

func (s *site) status(name string) (*quorumv1.StatusResponse, error) {
	address := s.address(s.machines[name].host)
	c, err := client.New(client.Config{Controllers: []string{address}})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	return c.QuorumStatus(ctx, address)
}

// awaitVoters waits until the machines are ready and have the same metadata, and until each has exactly their
// directories and addresses as its voters.
func (s *site) awaitVoters(names ...string) {
	s.t.Helper()
	harness.Eventually(s.t, patience, fmt.Sprint("the voters are ", names), func() error {
		var want, digests []string
		views := map[string][]string{}
		for _, name := range names {
			st, err := s.status(name)
			if !st.GetReady() {
				return errors.Join(fmt.Errorf("%s is not ready: %s", name, st.GetNotReadyReason()), err)
			}
			want = append(want, fmt.Sprintf("%x@%s", st.GetDirectoryId(), s.address(s.machines[name].host)))
			digests = append(digests, string(st.GetDigest()))
			for _, v := range st.GetVoters() {
				views[name] = append(views[name], fmt.Sprintf("%x@%s", v.GetDirectoryId(), v.GetAddress()))
			}
		}
		slices.Sort(want)
		for i, name := range names {
			if slices.Sort(views[name]); !slices.Equal(views[name], want) || digests[i] != digests[0] {
				return fmt.Errorf("%s has voters %v and digest %x, want %v and %x", name, views[name], digests[i], want, digests[0])
			}
		}
		return nil
	})
}

// awaitEstablished waits until the quorum nodes on the hosts have run for ten seconds. A younger node stops when it
// meets a recovered quorum.
func (s *site) awaitEstablished(hosts ...string) {
	s.t.Helper()
	for _, host := range hosts {
		conn, err := grpc.NewClient("passthrough:///"+s.address(host),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		s.must(err)
		harness.Eventually(s.t, patience, host+" is established", func() error {
			node, err := quorumv1.NewRecoveryServiceClient(conn).Inspect(s.t.Context(), &quorumv1.InspectRequest{})
			if node.GetUptimeMs() <= 10_000 {
				return errors.Join(fmt.Errorf("it has run for %d ms", node.GetUptimeMs()), err)
			}
			return nil
		})
		s.must(conn.Close())
	}
}
