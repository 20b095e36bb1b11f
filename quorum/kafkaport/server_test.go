package kafkaport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// newServer returns a server whose authorization always has the given result. It has no quorum, so a request that
// reaches the quorum panics.
func newServer(authorization error) *Server {
	return &Server{
		Image:     func() *fsm.Image { return nil },
		Authorize: func(context.Context, net.Addr, string, any) error { return authorization },
		Log:       loglimit.New(hclog.NewNullLogger(), loglimit.DefaultInterval),
	}
}

// A caller without rights gets a valid response or a closed connection, and never reaches the quorum.
func FuzzRequestWithoutRights(f *testing.F) {
	for _, a := range apis {
		for version := a.versions.Min; version <= a.versions.Max+1; version++ {
			req := a.newRequest()
			req.SetVersion(version)
			f.Add(wire.FormatRequest(req, "test", 7)[4:])
		}
	}
	s := newServer(&client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED})
	f.Fuzz(func(t *testing.T, frame []byte) {
		header, body, err := wire.ParseRequestHeader(frame[:min(len(frame), requestBytesMax)])
		if err != nil {
			return
		}
		resp, err := s.respond(t.Context(), &net.TCPAddr{}, header, body)
		if err != nil {
			return
		}
		read := kmsg.ResponseForKey(header.Key)
		read.SetVersion(resp.GetVersion())
		if err := wire.ParseResponse(wire.AppendResponse(nil, resp, 7)[4:], read, 7); err != nil {
			t.Fatalf("%+v: %v", resp, err)
		}
	})
}

func TestOnlyControllerEndpointsAreDescribed(t *testing.T) {
	for _, tc := range []struct {
		version  int16
		endpoint int8
		want     *kerr.Error
	}{{0, endpointBrokers, kerr.InvalidRequest}, {
		1, endpointBrokers, kerr.MismatchedEndpointType,
	}, {2, 3, kerr.UnsupportedEndpointType}} {
		resp := newServer(nil).handle(t.Context(), nil,
			&kmsg.DescribeClusterRequest{Version: tc.version, EndpointType: tc.endpoint})
		if got := resp.(*kmsg.DescribeClusterResponse).ErrorCode; got != tc.want.Code {
			t.Errorf("version %d, endpoint type %d: got %v, want %v", tc.version, tc.endpoint, kerr.ErrorForCode(got), tc.want)
		}
	}
}

// Node 103 has two voters during its replacement, and the address of node 102 is unknown.
func TestTheLeadersIDLeadsToTheLeader(t *testing.T) {
	voters := []*quorumv1.Voter{
		{NodeId: 101, Address: "c1:1"}, {NodeId: 102}, {NodeId: 103, Address: "old:3"}, {NodeId: 103, Address: "new:3"},
	}
	for want, st := range map[string]*quorumv1.StatusResponse{
		"103@new:3 101@c1:1 ": {LeaderId: 103, ActiveController: "new:3", Voters: voters},
		"101@c1:1 103@old:3 ": {LeaderId: -1, Voters: voters},
	} {
		got := ""
		for _, e := range endpoints(st) {
			got += fmt.Sprintf("%d@%s:%d ", e.NodeID, e.Host, e.Port)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestErrorsHaveKafkasCodes(t *testing.T) {
	for err, want := range map[error]*kerr.Error{
		&client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN}: kerr.RequestTimedOut,
		status.FromContextError(context.DeadlineExceeded).Err():                kerr.RequestTimedOut,
		status.FromContextError(context.Canceled).Err():                        kerr.NotController,
		client.ErrClosed:           kerr.NotController,
		client.ErrChangeOverridden: kerr.InvalidRequest,
		errors.New("a bug"):        kerr.UnknownServerError,
	} {
		if got, _ := newServer(nil).kafkaError(err); got != want.Code {
			t.Errorf("%v: got %v, want %v", err, kerr.ErrorForCode(got), want)
		}
	}
}
