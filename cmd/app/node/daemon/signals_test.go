//go:build unix

package daemon

import (
	"bytes"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// lines is a log writer that signals each write.
type lines struct {
	mu      sync.Mutex
	text    bytes.Buffer
	written chan struct{}
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, err := l.text.Write(b)
	select {
	case l.written <- struct{}{}:
	default:
	}
	return n, err
}

// SIGHUP, which log rotation scripts send, is logged and does not stop the process.
func TestOnlyTermAndInterruptStopADaemon(t *testing.T) {
	log := &lines{written: make(chan struct{}, 1)}
	ctx, stop := Signals(hclog.New(&hclog.LoggerOptions{Output: io.Writer(log)}))
	defer stop()
	send := func(sig syscall.Signal) {
		t.Helper()
		if err := syscall.Kill(syscall.Getpid(), sig); err != nil {
			t.Fatal(err)
		}
	}
	send(syscall.SIGHUP)
	select {
	case <-log.written:
	case <-time.After(time.Minute):
		t.Fatal("SIGHUP was not logged")
	}
	if !strings.Contains(log.text.String(), "SIGHUP received") || ctx.Err() != nil {
		t.Fatalf("after SIGHUP: context %v, log %q", ctx.Err(), log.text.String())
	}
	send(syscall.SIGTERM)
	select {
	case <-ctx.Done():
	case <-time.After(time.Minute):
		t.Fatal("SIGTERM does not stop the daemon")
	}
}
