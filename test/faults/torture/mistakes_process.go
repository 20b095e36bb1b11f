package torture

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/test/harness"
)

const (
	// restartDelay is systemd's RestartSec.
	restartDelay = time.Second
	// killDelay is systemd's TimeoutStopSec, as an impatient operator would set it.
	killDelay = 5 * time.Second
)

// service runs one node the way systemd does: it restarts the process after a failure, unless the exit code says that a
// restart cannot help. Unlike a node of `skiff up`, a service can be started with any flags.
type service struct {
	t testing.TB

	name   string // c1 to c3 for quorum nodes, b1 to b3 for brokers
	id     int
	broker bool
	// address and admin are host:port of the listener and the admin server.
	address, admin string
	// binary, config, data and log are paths.
	binary, config, data, log string

	// signals carries signals to supervise, which closes done when it returns. Both are nil before the first start.
	signals chan syscall.Signal
	done    chan struct{}
}

// listener formats an address as a value of the key listeners.
func (s *service) listener(address string) string {
	if s.broker {
		return "PLAINTEXT://" + address
	}
	return "CONTROLLER://" + address
}

// restart stops the service if it is running and starts it. The flags override its configuration file.
func (s *service) restart(flags ...string) { s.restartBinary(s.binary, flags...) }

func (s *service) restartBinary(binary string, flags ...string) {
	s.stop(syscall.SIGTERM)
	subcommand := "quorumd"
	if s.broker {
		subcommand = "brokerd"
	}
	s.signals, s.done = make(chan syscall.Signal), make(chan struct{})
	go func() {
		defer close(s.done)
		if err := s.supervise(binary, slices.Concat([]string{subcommand, "--config", s.config}, flags)); err != nil {
			s.t.Errorf("run %s: %v", s.name, err)
		}
	}()
}

// signal sends a signal to the process. SIGTERM and SIGKILL also end the restarts.
func (s *service) signal(signal syscall.Signal) {
	select {
	case s.signals <- signal:
	case <-s.done:
	}
}

// stop sends SIGTERM or SIGKILL and waits until the process has exited.
func (s *service) stop(signal syscall.Signal) {
	if s.done == nil {
		return
	}
	s.signal(signal)
	select {
	case <-s.done:
	case <-time.After(killDelay):
		s.signal(syscall.SIGKILL)
		<-s.done
	}
}

func stopsService(signal syscall.Signal) bool {
	return signal == syscall.SIGTERM || signal == syscall.SIGKILL
}

func (s *service) supervise(binary string, args []string) error {
	log, err := os.OpenFile(s.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	for {
		cmd := exec.Command(binary, args...)
		cmd.Env = []string{} // SKIFF_* variables would be read as configuration
		process, err := harness.Spawn(cmd, s.log)
		if err != nil {
			return err
		}
		stopped := s.forwardSignals(process)
		if _, err := fmt.Fprintf(log, "--- %v: %v\n", args, cmd.ProcessState); err != nil {
			return err
		}
		if code := cmd.ProcessState.ExitCode(); stopped || code == 0 || code == exit.CodeUsage || code == exit.CodeRefused {
			return nil
		}
		select {
		case <-time.After(restartDelay):
		case signal := <-s.signals:
			if stopsService(signal) {
				return nil
			}
		}
	}
}

// forwardSignals passes signals to the process until it exits, and reports whether one of them stops the service.
func (s *service) forwardSignals(process *harness.Process) (stopped bool) {
	for {
		select {
		case <-process.Exited():
			return stopped
		case signal := <-s.signals:
			stopped = stopped || stopsService(signal)
			_ = process.Signal(signal) // fails only if the process has just exited
		}
	}
}

// status returns the node's /status and the time on its wall clock.
func (s *service) status(ctx context.Context) (status daemon.Status, clock time.Time, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.admin+"/status", nil)
	if err != nil {
		return status, clock, err
	}
	req.Close = true
	resp, err := (&http.Client{Timeout: askTimeout}).Do(req)
	if err != nil {
		return status, clock, fmt.Errorf("%s: %w", s.name, err)
	}
	defer resp.Body.Close()
	if clock, err = http.ParseTime(resp.Header.Get("Date")); err == nil {
		err = json.NewDecoder(resp.Body).Decode(&status)
	}
	return status, clock, err
}
