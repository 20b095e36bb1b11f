package client_test

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/rpc/rpctest"
)

// logText is a log that may be written and read at the same time.
type logText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// After 3 s, and then once a minute, the client logs why each address failed. The final error lists the same reasons.
func TestAnUnreachableQuorumIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := rpctest.New(t, rpctest.Options{})
		defer q.Close()
		q.Lead(-1)
		q.Node(0).Kill()
		log := &logText{}
		c, err := client.New(client.Config{Controllers: q.Addresses(), Dial: q.Dial, Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}()
		asked := make(chan error, 1)
		go func() {
			_, err := c.ReserveProducerIDs(within(t, 90*time.Second), &controllerv1.ReserveProducerIDsRequest{BrokerId: 1})
			asked <- err
		}()
		time.Sleep(2 * time.Second)
		if log.String() != "" {
			t.Errorf("a failover may take as long, and the log has %q", log)
		}
		time.Sleep(2 * time.Second)
		for _, want := range []string{"cannot reach the active controller", q.Node(0).Addr + ": ", "the quorum has no leader"} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("after 4 s the log lacks %q: %s", want, log)
			}
		}
		err = <-asked
		var refused *client.Error
		if !errors.As(err, &refused) || !strings.Contains(refused.Message, q.Node(0).Addr+": ") {
			t.Errorf("the error lacks the reasons: %v", err)
		}
		if n := strings.Count(log.String(), "cannot reach the active controller"); n != 2 {
			t.Errorf("%d lines in 90 s, want 2: %s", n, log)
		}
	})
}

// The errors are gRPC's, for a quorum node after SIGSTOP and for a broker.
func TestAPausedNodeIsNotTakenForABroker(t *testing.T) {
	for cause, want := range map[string]string{"read tcp a:1->b:2: use of closed network connection": "paused", "EOF": "broker"} {
		got := client.Reason(errors.New(`connection error: desc = "error reading server preface: ` + cause + `"`))
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", cause, got, want)
		}
	}
}
