package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/freeport"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/test/bench/bare"
	"github.com/skiffmq/skiff/test/bench/measure"
)

const (
	// patience limits every wait for a system. A cold Kafka can need a minute to open 1,000 new partitions.
	patience = 2 * time.Minute
	// bareCommand is the first argument with which this program starts itself as a server of the bare copies.
	bareCommand = "serve-bare"
)

// commonSettings apply to Skiff and Kafka. They free disk space within seconds, and let a consumer group start at once.
var commonSettings = []string{
	"log.retention.check.interval.ms=1000", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
}

// system is a running cluster of three brokers.
type system struct {
	name, version string
	disks         *disks
	// jars is the directory of Kafka's jars, or empty.
	jars     string
	children []*exec.Cmd
	// servers are the processes whose CPU time counts.
	servers []int
	logs    []string
	// nodes has the brokers and controllers by id.
	nodes map[int32]*node

	// The bare copies have ports. The other systems have addresses and a client.
	ports     []int32
	addresses []string
	client    *kgo.Client
	admin     *kadm.Client
}

// dir returns the data directory of a broker, counted from 0.
func (s *system) dir(broker int) string { return filepath.Join(s.disks.brokers[broker], s.name) }

func (s *system) start(ctx context.Context, o options) (err error) {
	for i := range replicas {
		if err := os.Mkdir(s.dir(i), 0o700); err != nil {
			return err
		}
	}
	s.nodes = map[int32]*node{}
	switch s.name {
	case limit:
		return s.startBare()
	case kafka:
		err = s.startKafka(ctx, o.suite)
	case before:
		err = s.startSkiff(ctx, o.before)
	default:
		err = s.startSkiff(ctx, o.skiff)
	}
	if err != nil {
		return err
	}
	return s.connect(ctx)
}

// connect waits until all brokers are live.
func (s *system) connect(ctx context.Context) (err error) {
	if s.client, err = kgo.NewClient(kgo.SeedBrokers(s.addresses...),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RequestTimeoutOverhead(patience)); err != nil {
		return err
	}
	s.admin = kadm.NewClient(s.client)
	s.admin.SetTimeoutMillis(int32(patience.Milliseconds()))
	return retry(ctx, func() error {
		brokers, err := s.admin.ListBrokers(ctx)
		if err == nil && len(brokers) < replicas {
			err = fmt.Errorf("%d of %d brokers are live", len(brokers), replicas)
		}
		return err
	})
}

// retry calls try until it succeeds. It returns the last error if that takes too long.
func retry(ctx context.Context, try func() error) error {
	for began := time.Now(); ; {
		err := try()
		if err == nil || time.Since(began) > patience || !sleep.For(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// spawn starts a child, with its output in a log.
func (s *system) spawn(cmd *exec.Cmd) error {
	log, err := os.Create(filepath.Join(s.disks.work, fmt.Sprintf("%s-%d.log", s.name, len(s.children))))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return err
	}
	s.children, s.logs = append(s.children, cmd), append(s.logs, log.Name())
	return nil
}

func (s *system) startSkiff(ctx context.Context, binary string) error {
	version, err := exec.CommandContext(ctx, binary, "version").Output()
	if err != nil {
		return fmt.Errorf("%s version: %w", binary, err)
	}
	line, _, _ := strings.Cut(string(version), "\n")
	if s.version = "Skiff " + strings.TrimSpace(strings.TrimPrefix(line, "version")); s.name == before {
		s.version += " (before)"
	}
	data := filepath.Join(s.disks.work, s.name)
	if err := os.Mkdir(data, 0o700); err != nil {
		return err
	}
	for i := range replicas {
		if err := os.Symlink(s.dir(i), filepath.Join(data, fmt.Sprint("b", i+1))); err != nil {
			return err
		}
	}
	readyFile := data + ".json"
	args := []string{"up", "--port", "0", "--no-console", "--data", data, "--ready-file", readyFile, "--set", "log.stray.retention.ms=1"}
	for _, setting := range commonSettings {
		args = append(args, "--set", setting)
	}
	if err := s.spawn(exec.Command(binary, args...)); err != nil {
		return err
	}
	var ready localcluster.Ready
	err = retry(ctx, func() error {
		text, err := os.ReadFile(readyFile)
		if err != nil {
			return err
		}
		return json.Unmarshal(text, &ready)
	})
	s.addresses = ready.BootstrapServers
	for _, n := range ready.Nodes {
		s.servers, s.logs = append(s.servers, n.PID), append(s.logs, n.Log)
		s.nodes[n.ID] = &node{pid: n.PID, address: n.Addresses[0], restart: func(ctx context.Context) (int, error) {
			up, err := localcluster.NewClient(data)
			if err != nil {
				return 0, err
			}
			started, err := up.Do(ctx, n.Name, localcluster.Restart, false)
			if err == nil && started.PID <= 0 {
				err = fmt.Errorf("%s is %s after its restart", n.Name, started.State)
			}
			return started.PID, err
		}}
	}
	return err
}

// startKafka starts three brokers and one controller, or three for a suite of faults.
func (s *system) startKafka(ctx context.Context, of *suite) error {
	jars, _ := filepath.Glob(filepath.Join(s.jars, "kafka-clients-*.jar")) // the pattern is valid
	if len(jars) == 0 {
		return fmt.Errorf("%s has no jars of Kafka; `make bench SUITE=brokers` downloads them", s.jars)
	}
	s.version = "Kafka " + strings.TrimSuffix(strings.TrimPrefix(filepath.Base(jars[0]), "kafka-clients-"), ".jar")
	ids := []int32{101, 1, 2, 3}
	if of.faults {
		ids = append([]int32{103, 102}, ids...)
	}
	var voters []string
	for _, id := range ids {
		address, err := freeport.Address()
		if err != nil {
			return err
		}
		s.nodes[id] = &node{address: address}
		if id > replicas {
			voters = append(voters, fmt.Sprint(id, "@", address))
		}
	}
	for _, id := range ids {
		if err := s.startKafkaNode(ctx, id, voters); err != nil {
			return err
		}
	}
	return nil
}

// startKafkaNode uses the JVM settings of Kafka's start script.
func (s *system) startKafkaNode(ctx context.Context, id int32, voters []string) (err error) {
	n := s.nodes[id]
	role, listener, heap, dir := "controller", "CONTROLLER", "512m", filepath.Join(s.disks.work,
		fmt.Sprint("controller-", id))
	if id <= replicas {
		role, listener, heap, dir = "broker", "PLAINTEXT", "1g", s.dir(int(id)-1)
		s.addresses = append(s.addresses, n.address)
	}
	settings := append([]string{
		fmt.Sprint("node.id=", id), "process.roles=" + role, "listeners=" + listener + "://" + n.address, "log.dirs=" + dir,
		"controller.quorum.voters=" + strings.Join(voters, ","), "controller.listener.names=CONTROLLER",
		"log.segment.delete.delay.ms=1000", "log.initial.task.delay.ms=1000",
	}, commonSettings...)
	config := filepath.Join(s.disks.work, fmt.Sprintf("kafka-%d.properties", id))
	if err := os.WriteFile(config, []byte(strings.Join(settings, "\n")), 0o600); err != nil {
		return err
	}
	if err := execute("java", "-cp", s.classPath(), "kafka.tools.StorageTool",
		"format", "-t", "c2tpZmYtYmVuY2gtMDAwMQ", "-c", config); err != nil {
		return err
	}
	n.restart = func(context.Context) (int, error) {
		cmd := exec.Command("java", "-Xms"+heap, "-Xmx"+heap, "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
			"-XX:InitiatingHeapOccupancyPercent=35", "-cp", s.classPath(), "kafka.Kafka", config)
		if err := s.spawn(cmd); err != nil {
			return 0, err
		}
		return cmd.Process.Pid, nil
	}
	n.pid, err = n.restart(ctx)
	s.servers = append(s.servers, n.pid)
	return err
}

func (s *system) classPath() string { return filepath.Join(s.jars, "*") }

// startBare starts three copies of this program. Each inherits its listener.
func (s *system) startBare() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	for i := range replicas {
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			return err
		}
		s.ports = append(s.ports, int32(listener.Addr().(*net.TCPAddr).Port))
		file, err := listener.File()
		if err := errors.Join(err, listener.Close()); err != nil {
			return err
		}
		cmd := exec.Command(program, bareCommand, s.dir(i))
		cmd.Env, cmd.ExtraFiles = append(os.Environ(), bare.Environment...), []*os.File{file}
		if err := errors.Join(s.spawn(cmd), file.Close()); err != nil {
			return err
		}
		s.servers = append(s.servers, cmd.Process.Pid)
	}
	return nil
}

func serveBare(dir string) error {
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return err
	}
	return bare.Serve(listener.(*net.TCPListener), dir, os.Stderr)
}

// usage returns the sum of all servers.
func (s *system) usage() (sum measure.Usage, _ error) {
	for _, pid := range s.servers {
		u, err := measure.ReadUsage(pid)
		if err != nil {
			return sum, fmt.Errorf("%s: %w", s.name, err)
		}
		sum.CPU, sum.ResidentBytes = sum.CPU+u.CPU, sum.ResidentBytes+u.ResidentBytes
	}
	return sum, nil
}

// checkSessions fails if a broker of Skiff has been fenced for missed heartbeats. No load may cause that.
func (s *system) checkSessions() error {
	lines, err := measure.ExpiredSessions(s.logs...)
	if len(lines) > 0 {
		return fmt.Errorf("a healthy broker was fenced: %s", lines[0])
	}
	return err
}

// printLogs prints the end of each log.
func (s *system) printLogs(out io.Writer) {
	for _, path := range s.logs {
		if text, err := os.ReadFile(path); err == nil && len(text) > 0 {
			lines := strings.SplitAfter(string(text), "\n")
			fmt.Fprintf(out, "%s:\n%s", path, strings.Join(lines[max(0, len(lines)-6):], ""))
		}
	}
}

func (s *system) stop() {
	if s.client != nil {
		s.client.Close()
	}
	signal := syscall.SIGKILL // a Kafka broker whose controller has exited takes minutes to shut down
	if s.name == skiff || s.name == before {
		signal = syscall.SIGTERM // `skiff up` stops its children
	}
	for _, child := range s.children {
		_ = child.Process.Signal(signal) // it may have exited
		_ = child.Wait()                 // the signal is its exit status
	}
}
