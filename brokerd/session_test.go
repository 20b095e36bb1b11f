package brokerd

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// fakeController is a scripted controller for session tests.
type fakeController struct {
	// registers and opened count the calls of Register and OpenSession.
	registers, opened atomic.Int64
	// known is the controller epoch in the broker's metadata.
	known atomic.Int64
	// register handles a registration. If nil, the broker gets epoch 7 and a session of 6 s.
	register func(n int64) (*controllerv1.RegisterResponse, error)
	// answer handles a heartbeat on the given stream. A nil result sends no response.
	answer func(stream int64, req *controllerv1.SessionRequest) *controllerv1.SessionResponse
	heard  chan *controllerv1.SessionRequest
	// outages, if not nil, supplies the directories for each heartbeat.
	outages func() (offline, cordoned [][]byte)
	// opening is called while a session is being opened, if it is set.
	opening func()
	// refusal is the error of OpenSession, or nil.
	refusal error
	// log is the session's log. Read it after converse has returned.
	log strings.Builder
}

func (d *fakeController) Register(context.Context, *controllerv1.RegisterRequest) (*controllerv1.RegisterResponse, error) {
	n := d.registers.Add(1)
	if d.register != nil {
		return d.register(n)
	}
	return &controllerv1.RegisterResponse{BrokerEpoch: 6 + n, SessionTimeoutMs: 6000}, nil
}

func (d *fakeController) OpenSession(ctx context.Context) (client.Session, error) {
	if d.opening != nil {
		d.opening()
	}
	if d.refusal != nil {
		return nil, d.refusal
	}
	return &fakeControllerStream{
		fakeController: d, ctx: ctx, n: d.opened.Add(1), out: make(chan *controllerv1.SessionResponse, 100),
	}, nil
}

type fakeControllerStream struct {
	fakeController *fakeController
	ctx            context.Context //nolint:containedctx // like a gRPC stream, it keeps its context
	n              int64
	out            chan *controllerv1.SessionResponse
}

func (s *fakeControllerStream) Send(req *controllerv1.SessionRequest) error {
	select {
	case s.fakeController.heard <- req:
	default:
	}
	resp := &controllerv1.SessionResponse{IsCaughtUp: true, ControllerEpoch: 1}
	if s.fakeController.answer != nil {
		resp = s.fakeController.answer(s.n, req)
	}
	if resp != nil {
		resp.Sequence = req.GetSequence()
		s.out <- resp
	}
	return nil
}

func (s *fakeControllerStream) Recv() (*controllerv1.SessionResponse, error) {
	select {
	case resp := <-s.out:
		return resp, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

func (s *fakeControllerStream) Close() error { return nil }

// converse runs a session against the fake controller for the duration of the test.
func converse(t *testing.T, d *fakeController, during func(*session)) error {
	t.Helper()
	d.heard = make(chan *controllerv1.SessionRequest, 1000)
	if d.outages == nil {
		d.outages = func() (offline, cordoned [][]byte) { return nil, nil }
	}
	s := &session{
		controller: d, nodeID: 1, logger: hclog.New(&hclog.LoggerOptions{Output: &d.log}),
		applied: func() int64 { return 5 }, controllerEpoch: d.known.Load,
		registration: func(context.Context) (*controllerv1.RegisterRequest, error) {
			return &controllerv1.RegisterRequest{}, nil
		},
		registrationTimeout: 10 * time.Second, poke: make(chan struct{}, 1),
		stopped: make(chan struct{}), leaving: make(chan struct{}),
		life: lifecycle.New(), granted: defaultSessionTimeout,
		epochChanged: func() {}, registered: func(int64) {}, outages: d.outages,
		renewed: func(replica.Heartbeat) {}, unwritable: func() ([][]byte, bool) {
			return nil, false
		}, answered: func(*controllerv1.SessionResponse) {},
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- s.run(ctx) }()
	during(s)
	cancel()
	return <-done
}

func TestHeartbeatsComeSixTimesASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{}
		err := converse(t, d, func(*session) { time.Sleep(60 * time.Second) })
		if n := len(d.heard); err != nil || n < 58 || n > 63 {
			t.Fatalf("%d heartbeats in ten sessions, %v", n, err)
		}
		if d.opened.Load() != 1 || d.registers.Load() != 1 {
			t.Fatalf("%d streams, %d registrations", d.opened.Load(), d.registers.Load())
		}
	})
}

func TestHeartbeatsFollowTheTimeoutInTheResponse(t *testing.T) {
	for opening, first := range map[time.Duration]int64{0: 6000, time.Minute: 9000} {
		synctest.Test(t, func(t *testing.T) {
			d := &fakeController{opening: func() {
				time.Sleep(opening)
			}, answer: func(int64, *controllerv1.SessionRequest) *controllerv1.SessionResponse {
				return &controllerv1.SessionResponse{IsCaughtUp: true, SessionTimeoutMs: 600}
			}}
			err := converse(t, d, func(*session) { time.Sleep(opening + 6*time.Second) })
			if n := len(d.heard); err != nil || n < 58 {
				t.Fatalf("%d heartbeats in ten sessions, %v", n, err)
			}
			var reported []int64
			for len(d.heard) > 0 {
				reported = append(reported, (<-d.heard).GetSessionTimeoutMs())
			}
			if reported[0] != first || reported[len(reported)-1] != 600 {
				t.Errorf("after %s without a controller, the heartbeats report %v; want %d, and then 600", opening, reported, first)
			}
		})
	}
}

func TestAStaleRegistrationIsRenewedOnANewStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{answer: func(_ int64, req *controllerv1.SessionRequest) *controllerv1.SessionResponse {
			if req.GetBrokerEpoch() == 7 {
				return &controllerv1.SessionResponse{Error: &controllerv1.Error{Code: controllerv1.ErrorCode_ERROR_CODE_STALE_BROKER_EPOCH}}
			}
			return &controllerv1.SessionResponse{}
		}}
		var epoch int64
		if err := converse(t, d, func(s *session) { time.Sleep(time.Second); epoch = s.epoch() }); err != nil {
			t.Fatal(err)
		}
		if epoch != 8 || d.registers.Load() != 2 {
			t.Fatalf("broker epoch %d after %d registrations", epoch, d.registers.Load())
		}
	})
}

// A restore invalidates the registration, once while a stream is open and once while it is being opened.
func TestARegistrationThatAnotherLineageEndedIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{}
		err := converse(t, d, func(s *session) {
			time.Sleep(200 * time.Millisecond)
			s.update(lifecycle.Life.Stale)
			time.Sleep(100 * time.Millisecond)
			if s.epoch() != 8 {
				t.Errorf("broker epoch %d after a stream that was open", s.epoch())
			}
			d.opening = func() {
				d.opening = nil
				s.update(lifecycle.Life.Stale)
			}
			s.update(lifecycle.Life.Stale)
			time.Sleep(100 * time.Millisecond)
			if s.epoch() != 10 {
				t.Errorf("broker epoch %d after one that was being opened", s.epoch())
			}
		})
		if err != nil || d.registers.Load() != 4 {
			t.Fatalf("%d registrations, %v", d.registers.Load(), err)
		}
	})
}

func TestASilentControllerIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{answer: func(stream int64, _ *controllerv1.SessionRequest) *controllerv1.SessionResponse {
			if stream == 1 {
				return nil
			}
			return &controllerv1.SessionResponse{}
		}}
		if err := converse(t, d, func(*session) { time.Sleep(5500 * time.Millisecond) }); err != nil {
			t.Fatal(err)
		}
		if d.opened.Load() != 2 {
			t.Fatalf("%d streams after most of a session without an answer", d.opened.Load())
		}
	})
}

func TestANewClaimReopensTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{answer: func(stream int64, _ *controllerv1.SessionRequest) *controllerv1.SessionResponse {
			return &controllerv1.SessionResponse{ControllerEpoch: stream}
		}}
		err := converse(t, d, func(s *session) {
			time.Sleep(500 * time.Millisecond)
			d.known.Store(2) // the metadata shows a newer controller
			s.nudge()
			time.Sleep(100 * time.Millisecond)
		})
		if err != nil || d.opened.Load() != 2 {
			t.Fatalf("%d streams, %v", d.opened.Load(), err)
		}
	})
}

func TestGoodbyeIsTheLastMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{}
		err := converse(t, d, func(s *session) {
			time.Sleep(time.Second)
			close(s.leaving)
			time.Sleep(time.Second)
		})
		if err != nil {
			t.Fatal(err)
		}
		var last *controllerv1.SessionRequest
		for len(d.heard) > 0 {
			last = <-d.heard
		}
		if !last.GetGoodbye() || last.GetBrokerEpoch() != 7 {
			t.Fatalf("the last message is %v", last)
		}
	})
}

func TestRefusedRegistrations(t *testing.T) {
	cases := []struct {
		name  string
		code  controllerv1.ErrorCode
		final bool
		want  string
	}{
		{"another holder of the id", controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION, true, "broker 1 conflicts with a running broker"},
		{"another cluster", controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID, true, "INCONSISTENT_CLUSTER_ID"},
		{"a bad registration", controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION, true, "the controller refuses broker 1"},
		{"no controller yet", controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT, false, ""},
		{"outcome unknown", controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN, false, ""},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &fakeController{register: func(int64) (*controllerv1.RegisterResponse, error) {
					return nil, &client.Error{Code: c.code, Message: "because"}
				}}
				err := converse(t, d, func(*session) { time.Sleep(30 * time.Second) })
				refused, final := exit.AsRefused(err)
				if final != c.final {
					t.Fatalf("ended with %v", err)
				}
				if c.final && (!strings.Contains(refused.Cause, c.want) || refused.Fix == "") {
					t.Fatalf("cause %q, fix %q", refused.Cause, refused.Fix)
				}
			})
		})
	}
}

func TestRegistrationSucceedsOnceTheIDIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{register: func(n int64) (*controllerv1.RegisterResponse, error) {
			if n < 10 {
				return nil, &client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION, Message: "alive"}
			}
			return &controllerv1.RegisterResponse{BrokerEpoch: 7, SessionTimeoutMs: 6000}, nil
		}}
		epoch := int64(-1)
		err := converse(t, d, func(s *session) { time.Sleep(9 * time.Second); epoch = s.epoch() })
		if err != nil || epoch != 7 {
			t.Fatalf("epoch %d, %v", epoch, err)
		}
	})
}

func TestHeartbeatsSayWhichDirectoriesFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failed atomic.Bool
		d := &fakeController{outages: func() (offline, cordoned [][]byte) {
			if failed.Load() {
				offline = [][]byte{{1}}
			}
			return offline, [][]byte{{2}}
		}}
		err := converse(t, d, func(s *session) {
			for _, now := range []bool{false, true, false} {
				failed.Store(now)
				s.nudge()
				synctest.Wait()
				var last *controllerv1.SessionRequest
				for len(d.heard) > 0 {
					last = <-d.heard
				}
				if said := len(last.GetOfflineDirectories()) == 1; said != now || len(last.GetCordonedDirectories()) != 1 {
					t.Errorf("failed %t: the heartbeat says %v", now, last)
				}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

// A whole cluster restarts, two brokers have swapped addresses, and the quorum starts last.
func TestAConflictAfterAQuorumOutageIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(time.Minute)
		d := &fakeController{register: func(int64) (*controllerv1.RegisterResponse, error) {
			switch active := time.Since(elected); {
			case active < 0:
				return nil, &client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT}
			case active < 6*time.Second:
				return nil, &client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION}
			}
			return &controllerv1.RegisterResponse{BrokerEpoch: 7, SessionTimeoutMs: 6000}, nil
		}}
		var epoch int64
		err := converse(t, d, func(s *session) { time.Sleep(2 * time.Minute); epoch = s.epoch() })
		if err != nil || epoch != 7 {
			t.Fatalf("broker epoch %d, error %v", epoch, err)
		}
	})
}

func TestALongRegistrationTimeoutIsKept(t *testing.T) {
	if got := (Config{RegistrationTimeout: time.Minute}).withDefaults().RegistrationTimeout; got != time.Minute {
		t.Errorf("registration timeout %s, want 1m", got)
	}
}

func TestSlowResponseIsNoClockDifference(t *testing.T) {
	for serverMs, want := range map[int64]int64{7_000: 3_000, 10_000: 0, 14_000: 0, 15_000: 0, 17_000: -2_000} {
		if got := clockAheadMs(time.UnixMilli(10_000), time.UnixMilli(15_000), serverMs); got != want {
			t.Errorf("server at %d ms: got %d, want %d", serverMs, got, want)
		}
	}
}

// The controller refuses all sessions while the broker loads the image of a recovery.
func TestARepeatedRefusalDoesNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeController{refusal: &client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND}}
		err := converse(t, d, func(*session) { time.Sleep(15 * time.Second) })
		if n := strings.Count(d.log.String(), "heartbeat stream"); err != nil || n != 2 {
			t.Fatalf("got %d log lines and error %v, want 2 lines", n, err)
		}
	})
}
