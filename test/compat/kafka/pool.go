package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"
)

// startInterval spreads the starts of JVMs. Each needs a core for seconds, and could make running tests time out.
const startInterval = 2 * time.Second

// apiRow matches a row of docs/reference/protocol.md, with the API key and the newest version.
var apiRow = regexp.MustCompile(`(?m)^\| (\d+) \| \w+ \| (?:\d+ to )?(\d+) \|`)

// pool runs tests in JVMs of shim/Runner.java. It reuses them, because a JVM needs seconds to load Kafka's classes.
type pool struct {
	java    []string
	build   string
	logs    string
	scratch string
	limit   time.Duration

	mu        sync.Mutex // guards the following
	idle      []*jvm
	nextStart time.Time
}

func newPool(o options, java []string) (*pool, error) {
	// The JVMs run in the scratch directory, because some tests create files in their working directory.
	logs, logsErr := filepath.Abs(filepath.Join(o.out, "logs"))
	skiff, skiffErr := filepath.Abs(o.skiff)
	if err := errors.Join(logsErr, skiffErr); err != nil {
		return nil, err
	}
	p := &pool{java: java, build: "kafka", logs: logs, limit: o.limit}
	if !o.control {
		if err := p.useSkiff(skiff); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(p.logs, 0o755); err != nil {
		return nil, err
	}
	// No test of Kafka can observe an fsync, so the files stay in memory where that is possible.
	var err error
	if p.scratch, err = os.MkdirTemp("/dev/shm", "skiff-kafka-"); err != nil {
		p.scratch, err = os.MkdirTemp("", "skiff-kafka-")
	}
	return p, err
}

// useSkiff gives the shim the binary, and the newest version of each API that it serves.
func (p *pool) useSkiff(path string) error {
	binary, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	protocol, err := os.ReadFile(protocolPath)
	if err != nil {
		return err
	}
	p.build = fmt.Sprintf("%.6x", sha256.Sum256(binary))
	p.java = append(slices.Clone(p.java), "-Dskiff.binary="+path)
	for _, row := range apiRow.FindAllStringSubmatch(string(protocol), -1) {
		p.java = append(p.java, "-Dskiff.api."+row[1]+"="+row[2])
	}
	return nil
}

// run runs one test. A JVM that dies or hangs fails the test. An error means that the test has no result.
func (p *pool) run(ctx context.Context, t test) (result, error) {
	j, err := p.take()
	if err != nil {
		return result{}, err
	}
	// The shim enforces the limit itself, and reports where the test hangs. This one is for a JVM that cannot.
	limited, cancel := context.WithTimeout(ctx, p.limit+time.Minute)
	defer cancel()
	spare := context.AfterFunc(limited, j.kill)
	start := time.Now()
	answer, err := j.exchange(request{t.invocation, filepath.Join(p.logs, t.name+".log"), p.limit.Milliseconds()})
	if err != nil {
		answer = response{failed, fmt.Sprintf("the JVM ended without a result (%v); see jvm.log", err), true}
	}
	p.release(j, spare() && !answer.Last)
	seconds := time.Since(start).Round(100 * time.Millisecond).Seconds()
	return result{Test: t.name, Status: answer.Status, Failure: answer.Failure, Seconds: seconds, Build: p.build},
		ctx.Err()
}

func (p *pool) take() (*jvm, error) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		defer p.mu.Unlock()
		j := p.idle[last]
		p.idle = p.idle[:last]
		return j, nil
	}
	wait := max(0, time.Until(p.nextStart))
	p.nextStart = time.Now().Add(wait + startInterval)
	p.mu.Unlock()
	time.Sleep(wait)
	return p.start()
}

func (p *pool) release(j *jvm, usable bool) {
	if !usable {
		j.stop()
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, j)
}

// close may be called only when no test runs.
func (p *pool) close() {
	for _, j := range p.idle {
		j.stop()
	}
	os.RemoveAll(p.scratch)
}

// request and response are the records of shim/Runner.java.
type (
	request struct {
		Invocation  invocation `json:"invocation"`
		LogFile     string     `json:"logFile"`
		LimitMillis int64      `json:"limitMillis"`
	}
	response struct {
		Status  status `json:"status"`
		Failure string `json:"failure"`
		Last    bool   `json:"last"`
	}
)

// jvm leads a process group, which also has the servers of its test.
type jvm struct {
	cmd       *exec.Cmd
	requests  *json.Encoder
	responses *json.Decoder
}

func (p *pool) start() (*jvm, error) {
	log, err := os.OpenFile(filepath.Join(p.logs, "jvm.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command("java", append(slices.Clone(p.java), "-Djava.io.tmpdir="+p.scratch, "shim.Runner")...)
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = p.scratch, log, &syscall.SysProcAttr{Setpgid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return &jvm{cmd, json.NewEncoder(in), json.NewDecoder(out)}, cmd.Start()
}

func (j *jvm) exchange(req request) (resp response, err error) {
	if err := j.requests.Encode(req); err != nil {
		return resp, err
	}
	err = j.responses.Decode(&resp)
	return resp, err
}

func (j *jvm) kill() { _ = syscall.Kill(-j.cmd.Process.Pid, syscall.SIGKILL) } // fails only if the group has ended

func (j *jvm) stop() {
	j.kill()
	_ = j.cmd.Wait() // reports the signal
}
