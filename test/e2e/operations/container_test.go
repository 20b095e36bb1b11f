package operations

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/test/harness"
)

// startContainer runs the image's command as a plain process. Node 101 on c1 is the only voter.
func (s *site) startContainer(name string, id int32, roles ...string) {
	s.t.Helper()
	s.launchContainer(name, id, roles)
}

// launchContainer is like startContainer, with more variables.
func (s *site) launchContainer(name string, id int32, roles []string, env ...string) {
	s.t.Helper()
	var listeners, admin []string
	for _, role := range roles {
		if admin = append(admin, s.address(name+role+"admin")); role == "controller" {
			listeners = append(listeners, "CONTROLLER://"+s.address(name))
		} else {
			listeners = append(listeners, "PLAINTEXT://"+s.address(name+role))
		}
	}
	m := &siteMachine{id: id, host: name, data: filepath.Join(s.dir, name)}
	cmd := exec.Command(harness.Binary(s.t), "container")
	cmd.Env = []string{
		fmt.Sprint("KAFKA_NODE_ID=", id), "KAFKA_PROCESS_ROLES=" + strings.Join(roles, ","), "KAFKA_LOG_DIRS=" + m.data,
		"KAFKA_LISTENERS=" + strings.Join(listeners, ","), "KAFKA_CONTROLLER_QUORUM_VOTERS=101@" + s.address("c1"),
		"SKIFF_ADMIN_LISTENERS=" + strings.Join(admin, ","),
	}
	cmd.Env = append(cmd.Env, env...)
	s.machines[name] = m
	s.launch(name, cmd)
}

func (s *site) awaitLog(name, text string) {
	s.t.Helper()
	s.machines[name].process.AwaitLine(s.t, text)
}

func TestContainerDoesNotReplaceALostQuorum(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("`skiff container` needs Linux")
	}
	t.Parallel()
	t.Run("broker in the same container", func(t *testing.T) {
		t.Parallel()
		o, began := &operator{site: newSite(t)}, time.Now()
		o.startContainer("c1", 101, "controller", "broker")
		o.awaitLog("c1", "container ready")
		t.Logf("a new single node is ready after %s", time.Since(began))
		o.signal("c1", syscall.SIGTERM)
		o.must(os.RemoveAll(filepath.Join(o.dir, "c1", "quorum")))

		o.startContainer("c1", 101, "controller", "broker")
		o.awaitLog("c1", "brokers of the existing cluster")
		o.run("skiff quorum recover --voters 101@c1.example:9093 --confirm")
		o.awaitLog("c1", "container ready")
		o.signal("c1", syscall.SIGTERM)
	})
	// The two halves are checked separately, because a busy machine can delay a report beyond the wait.
	t.Run("broker in another container", func(t *testing.T) {
		t.Parallel()
		s, began := newSite(t), time.Now()
		s.startContainer("c1", 101, "controller")
		s.startContainer("b1", 1, "broker")
		s.awaitLog("c1", "container ready")
		if took := time.Since(began); took < bootstrap.BrokerWatch {
			t.Errorf("the quorum was initialised after %s, without waiting %s for brokers", took, bootstrap.BrokerWatch)
		}
		s.awaitLog("b1", "container ready")
		s.signal("b1", syscall.SIGTERM)
		s.signal("c1", syscall.SIGTERM)

		s.startContainer("b1", 1, "broker")
		s.awaitLog("b1", "broker started") // without a quorum
		s.signal("b1", syscall.SIGTERM)
	})
}

// A StatefulSet with emptyDir does this at every update. It goes on as soon as the broker's port accepts a connection.
func TestRollingRestartOfContainersWithoutVolumes(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("`skiff container` needs Linux")
	}
	t.Parallel()
	s := newSite(t)
	voters := fmt.Sprintf("KAFKA_CONTROLLER_QUORUM_VOTERS=101@%s,102@%s,103@%s",
		s.address("c1"), s.address("c2"), s.address("c3"))
	start := func(n int32) {
		s.launchContainer(fmt.Sprint("c", n), 100+n, []string{"controller", "broker"}, voters,
			"CLUSTER_ID=my_test_cluster", "SKIFF_INITIAL_USERS=SCRAM-SHA-512 ann secret")
	}
	for n := range int32(3) {
		start(n + 1)
	}
	s.awaitVoters("c1", "c2", "c3")
	for _, n := range []int32{3, 1} {
		name := fmt.Sprint("c", n)
		s.awaitLog(name, "container ready")
		s.signal(name, syscall.SIGTERM)
		s.must(os.RemoveAll(s.machines[name].data))
		start(n)
		harness.Eventually(t, patience, name+" passes a TCP probe", func() error {
			conn, err := net.Dial("tcp", s.address(name+"broker"))
			if err != nil {
				return err
			}
			return conn.Close()
		})
		st, err := s.status(name)
		if !slices.ContainsFunc(st.GetVoters(), func(v *quorumv1.Voter) bool {
			return bytes.Equal(v.GetDirectoryId(), st.GetDirectoryId())
		}) {
			t.Fatalf("the probe of %s passed before its quorum node was a voter: %s, %v", name, st.GetNotReadyReason(), err)
		}
		s.awaitLog(name, "SCRAM user exists") // so the metadata has survived
	}
	s.awaitVoters("c1", "c2", "c3")
}
