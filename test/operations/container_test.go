package operations

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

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
		"KAFKA_LISTENERS=" + strings.Join(listeners, ","), "KAFKA_CONTROLLER_QUORUM_VOTERS=101@" + s.address("c1"), "SKIFF_ADMIN_LISTENERS=" + strings.Join(admin, ","),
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
