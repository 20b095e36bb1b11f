package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/internal/tlsfiles"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// TLS alerts (RFC 8446, section 6).
const (
	alertCertificateExpired tls.AlertError = 45
	alertUnknownCA          tls.AlertError = 48
)

// DialError is the error of a gRPC call that failed because its connection could not be opened.
type DialError struct {
	Failure quorumv1.DialFailure
	// Err is gRPC's error.
	Err error
}

// Error returns gRPC's message.
func (e *DialError) Error() string { return e.Err.Error() }

// GRPCStatus keeps the code and the message available to package status.
func (e *DialError) GRPCStatus() *status.Status { return status.Convert(e.Err) }

// DialOptions makes one gRPC connection use dial. Its unary calls return a [*DialError] if the last dial failed for a
// known reason. gRPC itself keeps only the text of that error.
func DialOptions(dial tlsfiles.DialFunc) []grpc.DialOption {
	var last atomic.Int32
	record := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		last.Store(int32(DialFailureOf(err)))
		return conn, err
	}
	attach := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, conn, opts...)
		if failure := last.Load(); failure != 0 && status.Code(err) == codes.Unavailable {
			return &DialError{Failure: quorumv1.DialFailure(failure), Err: err}
		}
		return err
	}
	return []grpc.DialOption{grpc.WithContextDialer(record), grpc.WithChainUnaryInterceptor(attach)}
}

// DialFailureOf classifies the error of a dial, a TLS handshake or a call to one node. err may be nil.
func DialFailureOf(err error) quorumv1.DialFailure {
	if e, ok := errors.AsType[*DialError](err); ok {
		return e.Failure
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Dial != 0 {
		return e.Dial
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return verificationFailure(e.Err)
	}
	switch {
	case err == nil:
	case hasAlert(err, alertCertificateExpired):
		return quorumv1.DialFailure_DIAL_FAILURE_CLIENT_EXPIRED
	case hasAlert(err, alertUnknownCA):
		return quorumv1.DialFailure_DIAL_FAILURE_CLIENT_UNKNOWN_CA
	case errors.Is(err, tlsfiles.ErrCertificateRefused):
		return quorumv1.DialFailure_DIAL_FAILURE_CLIENT_CERTIFICATE
	case tlsfiles.IsAlert(err):
		return quorumv1.DialFailure_DIAL_FAILURE_TLS_UNSUPPORTED
	case errors.Is(err, syscall.ECONNREFUSED):
		return quorumv1.DialFailure_DIAL_FAILURE_REFUSED
	// gRPC reads this frame after the dial, and has no type for the error
	case strings.Contains(err.Error(), "GoAwayFrame"):
		return quorumv1.DialFailure_DIAL_FAILURE_TLS_REQUIRED
	}
	return quorumv1.DialFailure_DIAL_FAILURE_UNSPECIFIED
}

// RefusesCertificate reports whether the peer does not accept the dialer's certificate.
func RefusesCertificate(failure quorumv1.DialFailure) bool {
	return slices.Contains([]quorumv1.DialFailure{
		quorumv1.DialFailure_DIAL_FAILURE_CLIENT_CERTIFICATE,
		quorumv1.DialFailure_DIAL_FAILURE_CLIENT_EXPIRED, quorumv1.DialFailure_DIAL_FAILURE_CLIENT_UNKNOWN_CA,
	}, failure)
}

// DenialOf returns the error of a call to one node as a denial, or nil. That includes a refused or missing certificate.
func DenialOf(err error) *Error {
	failure := DialFailureOf(err)
	if RefusesCertificate(failure) || failure == quorumv1.DialFailure_DIAL_FAILURE_TLS_REQUIRED {
		return &Error{Code: controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED, Message: "the quorum refuses this client: " + Reason(err), Dial: failure}
	}
	if IsDenial(err) {
		return RefusalIn(err)
	}
	return nil
}

func verificationFailure(err error) quorumv1.DialFailure {
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return quorumv1.DialFailure_DIAL_FAILURE_SERVER_EXPIRED
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return quorumv1.DialFailure_DIAL_FAILURE_SERVER_UNKNOWN_CA
	case errors.As(err, new(x509.HostnameError)):
		return quorumv1.DialFailure_DIAL_FAILURE_SERVER_HOST_NAME
	}
	return quorumv1.DialFailure_DIAL_FAILURE_SERVER_CERTIFICATE
}

// hasAlert reports whether the peer has sent the alert.
// Package tls uses an unexported type with the same text for that.
func hasAlert(err error, alert tls.AlertError) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && tlsfiles.IsAlert(op) && op.Err.Error() == alert.Error()
}

const (
	// reportAfter is how long a search runs before it logs a warning. A normal failover is much faster.
	reportAfter = 3 * time.Second
	// reportEvery is the interval at which the warning is repeated.
	reportEvery = time.Minute
)

// setReason records why addr is not the active controller. An empty reason clears it.
func (c *Client) setReason(addr, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reason == "" {
		delete(c.reasons, addr)
		return
	}
	if len(c.reasons) < 2*maxAddresses || c.reasons[addr] != "" {
		c.reasons[addr] = reason
	}
}

func (c *Client) hasAskedAll() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.reasons) >= len(c.known)
}

// reasonsText lists for each known address why it is not the active controller, for example
// "localhost:9093: connection refused; localhost:9094: not initialised". It is empty before an address was asked.
func (c *Client) reasonsText() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var parts []string
	for _, addr := range c.known {
		if reason := c.reasons[addr]; reason != "" {
			parts = append(parts, addr+": "+reason)
		}
	}
	return strings.Join(parts, "; ")
}

// inactiveReason describes why a reachable node is not the active controller.
func inactiveReason(st *quorumv1.StatusResponse) string {
	switch {
	case st.GetFrozen() != "":
		return st.GetFrozen()
	case st.GetNotReadyReason() != "":
		return st.GetNotReadyReason()
	case st.GetLeaderId() < 0:
		return "the quorum has no leader"
	default:
		return fmt.Sprintf("not the active controller, the leader is node %d", st.GetLeaderId())
	}
}

// Reason returns a short description of a failed call, without gRPC's prefixes.
func Reason(err error) string {
	if refused, ok := errors.AsType[*Error](err); ok {
		return refused.Message
	}
	if e := refusalOf(err); e != nil {
		return e.Message
	}
	text := err.Error()
	for _, layer := range []string{"desc = ", "dialing: "} {
		if _, inner, found := strings.Cut(text, layer); found {
			text = inner
		}
	}
	text = strings.Trim(text, `"`)
	if dialed, cause, found := strings.Cut(text, ": connect: "); found && strings.HasPrefix(dialed, "dial tcp ") {
		text = cause // the address is known to the caller
	}
	switch {
	case DialFailureOf(err) == quorumv1.DialFailure_DIAL_FAILURE_TLS_REQUIRED:
		return "the quorum port requires TLS; set controller.tls=required on a node, or pass --command-config to skiff"
	// gRPC's connect timeout
	case strings.Contains(text, "server preface") && strings.Contains(text, net.ErrClosed.Error()):
		return "the port is open, but the process does not respond; is it paused or overloaded?"
	case strings.Contains(text, "server preface"):
		return "this is not a quorum node; is it the address of a broker?"
	case strings.Contains(text, "context deadline exceeded"):
		return "timed out"
	}
	return text
}

// NodeRefusal returns why the called node refuses to run (see refusal.stay), or nil for any other error.
func NodeRefusal(err error) *quorumv1.NodeRefusal {
	for _, detail := range status.Convert(err).Details() {
		if refusal, ok := detail.(*quorumv1.NodeRefusal); ok {
			return refusal
		}
	}
	return nil
}
