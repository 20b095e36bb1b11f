package rpc

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// connection is the peer address of a call that came through a transport.Mux, which has done the TLS handshake.
type connection interface {
	net.Addr
	Peer() (peer principal.Peer, verified bool)
	ReportUnverified(problem error)
	CallStarted(ctx context.Context)
	Called()
	ActsAsNode()
}

func connectionOf(ctx context.Context) (connection, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil, false
	}
	conn, ok := p.Addr.(connection)
	return conn, ok
}

// PeerOf returns the holder of the caller's certificate, and false if there is no verified one.
func PeerOf(ctx context.Context) (principal.Peer, bool) {
	if conn, ok := connectionOf(ctx); ok {
		return conn.Peer()
	}
	return principal.Peer{}, false
}

// countCall runs when the headers of a call arrive. An interceptor would see a unary call only after its whole request.
func countCall(ctx context.Context, _ *tap.Info) (context.Context, error) {
	if conn, ok := connectionOf(ctx); ok {
		conn.CallStarted(ctx)
	}
	return ctx, nil
}

// Authorizer applies accessRules to every call (docs/internals/design/security.md#node-names). The zero value is for a
// plaintext port, and allows everything.
type Authorizer struct {
	tls     *tlsfiles.Store
	checker *access.Checker
	image   func() *fsm.Image
}

// NewAuthorizer returns the Authorizer of a quorum node. store is nil without TLS. image may return nil.
func NewAuthorizer(store *tlsfiles.Store, settings access.Settings, image func() *fsm.Image, logger hclog.Logger) Authorizer {
	// These settings ease the introduction of ACLs on brokers. Here they would let every client act as a broker.
	settings.AllowIfNoACL, settings.AuditOnly = false, false
	return Authorizer{tls: store, checker: access.NewChecker(settings, logger), image: image}
}

// Audit returns the node's audit log.
func (a Authorizer) Audit() *access.Audit { return a.checker.Audit() }

// enforces reports whether controller.tls is required.
func (a Authorizer) enforces() bool { return a.tls != nil && !a.tls.Optional() }

// Registrar returns the registrar for the services of server. It denies the calls of a peer without any right before
// gRPC decodes them, which an interceptor cannot do. A list of empty messages grows about 60-fold when decoded (I20).
func (a Authorizer) Registrar(server *grpc.Server) grpc.ServiceRegistrar {
	if !a.enforces() {
		return server
	}
	return screeningRegistrar{server, a}
}

type screeningRegistrar struct {
	server     *grpc.Server
	authorizer Authorizer
}

func (r screeningRegistrar) RegisterService(service *grpc.ServiceDesc, implementation any) {
	screened := *service
	screened.Methods = slices.Clone(service.Methods)
	for i, method := range service.Methods {
		name := "/" + service.ServiceName + "/" + method.MethodName
		screened.Methods[i].Handler = func(srv any, ctx context.Context, decode func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
			if err := r.authorizer.screen(ctx, name); err != nil {
				return nil, err
			}
			return method.Handler(srv, ctx, decode, next)
		}
	}
	r.server.RegisterService(&screened, implementation)
}

// screen denies a caller that has no right at all. It does not need the request.
func (a Authorizer) screen(ctx context.Context, method string) error {
	if conn, ok := connectionOf(ctx); ok {
		if caller, verified := conn.Peer(); verified && a.newCall(caller, conn, method).check(anyRight, nil) == nil {
			return nil
		}
	}
	return a.authorize(ctx, method, nil)
}

func (a Authorizer) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if err := a.authorize(ctx, info.FullMethod, req); err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

func (a Authorizer) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if err := a.authorize(stream.Context(), info.FullMethod, nil); err != nil {
		return err
	}
	if a.tls != nil {
		stream = &checkedStream{ServerStream: stream, authorizer: a, method: info.FullMethod}
	}
	return handle(srv, stream)
}

// checkedStream authorizes the messages of a stream. Each request may name another sender, and the ACL that opened
// the stream may have been deleted since.
type checkedStream struct {
	grpc.ServerStream
	authorizer Authorizer
	method     string
}

func (s *checkedStream) SendMsg(message any) error {
	if err := s.authorizer.authorize(s.Context(), s.method, nil); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(message)
}

func (s *checkedStream) RecvMsg(message any) error {
	if err := s.ServerStream.RecvMsg(message); err != nil {
		return err
	}
	return s.authorizer.authorize(s.Context(), s.method, message)
}

// Authorize applies the rule of a gRPC method to a request that has arrived in another protocol. from is the remote
// address of a connection of the transport.Mux. message may be nil. A denial is a gRPC error.
func (a Authorizer) Authorize(ctx context.Context, from net.Addr, method string, message any) error {
	return a.authorize(peer.NewContext(ctx, &peer.Peer{Addr: from}), method, message)
}

// authorize checks one message, or only the caller if message is nil. It also writes the true caller into the
// message, so that handlers can rely on its cause.
func (a Authorizer) authorize(ctx context.Context, method string, message any) error {
	enforce := a.enforces()
	var caller principal.Peer
	conn, verified := connectionOf(ctx)
	if verified {
		if !enforce {
			conn.Called()
		}
		caller, verified = conn.Peer()
	}
	switch {
	case !verified && enforce:
		return denied("this port requires a client certificate")
	case !verified:
		return nil
	}
	c := a.newCall(caller, conn, method)
	problem := c.check(accessRules[method], message)
	if problem != nil {
		c.event.NotEnforced = !enforce
		a.Audit().Denied(c.event)
		if enforce {
			return denied(problem.Error())
		}
		conn.ReportUnverified(problem)
		return nil
	}
	a.Audit().Allowed(c.event)
	if c.event.Reason != access.ReasonAllowACL {
		conn.Called()
	}
	if c.isNode(accessRules[method], message) {
		conn.ActsAsNode()
	}
	c.attribute(message, conn.String())
	return nil
}

func denied(message string) error {
	return statusOf(&controllerv1.Error{Code: controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED, Message: message})
}

// call is the authorization of one message.
type call struct {
	peer   principal.Peer
	policy principal.NodePolicy
	image  *fsm.Image // nil before init; no ACL allows anything then
	rights access.Rights
	// forwards is set if a broker has sent the message for one of its clients.
	forwards bool
	// event becomes the line in the audit log.
	event access.Event
}

func (a Authorizer) newCall(caller principal.Peer, from net.Addr, method string) *call {
	if _, known := accessRules[method]; !known {
		method = "an unknown method" // the caller chooses the name, so it stays out of the log
	}
	address, _ := netip.ParseAddrPort(from.String()) // zero on a test network
	c := &call{peer: caller, policy: a.tls.NodePolicy(), image: a.image()}
	c.event = access.Event{Client: authorizer.Client{Principal: caller.Principal.String(), Address: address.Addr().Unmap()}, Request: path.Base(method)}
	// A node name makes ACLs irrelevant. So heartbeats never wait for the index of the ACLs to be updated.
	if len(caller.Nodes) == 0 || c.policy.Cluster == "" {
		c.rights = a.checker.RightsAt(c.image, c.event.Client, c.event.Request)
	}
	return c
}

// check returns why the rule denies the message, or nil.
func (c *call) check(rule accessRule, message any) (problem error) {
	id := principal.AnyID
	c.event.Reason = access.ReasonWrongNode
	if rule.sender != nil && message != nil {
		if id = rule.sender(message); id < 0 {
			return fmt.Errorf("%s has the invalid node id %d", c.event.Request, id)
		}
	}
	for _, role := range rule.roles {
		if problem = c.actsAs(role, id); problem == nil && rule.forwarded() {
			problem = c.checkForwarder(message)
		}
		if problem == nil {
			c.event.Reason = access.ReasonNode
			return nil
		}
	}
	switch {
	case rule.sender != nil:
		return problem
	case c.policy.IsSuperUser(c.peer.Principal):
		c.event.Reason = access.ReasonSuperUser
		return nil
	case len(c.peer.Nodes) > 0 && problem != nil:
		return problem
	case rule.acl == nil:
		c.event.Reason = access.ReasonNotSuperUser
		return fmt.Errorf("%s may not call %s: it is not in super.users of the quorum nodes",
			c.peer.Principal, c.event.Request)
	case describeCluster(c, nil) && rule.acl(c, message):
		c.event.Reason = access.ReasonAllowACL
		return nil
	}
	c.event.Reason = access.ReasonNoMatch
	return fmt.Errorf("%s may not call %s: it is not in super.users of the quorum nodes, and no ACL allows %s on %.300s",
		c.peer.Principal, c.event.Request, c.event.Operation, c.event.Resource)
}

func (c *call) actsAs(role principal.Role, id int32) error {
	return c.policy.Check(c.peer, role, id, c.rights.Has(authorizer.ClusterAction, authorizer.Cluster()))
}

// may reports whether an ACL allows the operation. The audit log shows the last one that was checked.
func (c *call) may(op authorizer.Operation, resource authorizer.Resource) bool {
	c.event.Operation, c.event.Resource = op, resource
	return c.rights.Has(op, resource)
}

// loginName matches the login names that the history shows. The caller chooses the text.
var loginName = regexp.MustCompile(`^[\w.-]{1,32}$`)

// attribute replaces the cause that a request claims with the authenticated caller.
// Only a broker may name another user.
//
// The skiff tool claims to be Operator:LOGIN. That is kept in the address, as in alice@10.0.0.7:41234, because
// operators often share one certificate.
func (c *call) attribute(message any, address string) {
	request, ok := message.(proto.Message)
	if !ok {
		return
	}
	cause := causeIn(request)
	if cause == nil {
		return
	}
	login, byTool := strings.CutPrefix(cause.GetPrincipal(), "Operator:")
	if !byTool && cause.GetPrincipal() != "" && c.forwards {
		return
	}
	if byTool && loginName.MatchString(login) {
		address = login + "@" + address
	}
	cause.Principal, cause.ClientAddress = c.event.Client.Principal, address
}

// causeIn returns the field cause or context.cause of a request, and creates it if it is unset. It returns nil if the
// type has no such field.
func causeIn(request proto.Message) *metadatav1.Cause {
	cause, _ := childOf(childOf(request.ProtoReflect(), "context"), "cause").Interface().(*metadatav1.Cause)
	return cause
}

// childOf returns a field of a message, and creates it if it is unset. Without such a field it returns the message.
func childOf(message protoreflect.Message, name protoreflect.Name) protoreflect.Message {
	if field := message.Descriptor().Fields().ByName(name); field != nil && field.Message() != nil {
		return message.Mutable(field).Message()
	}
	return message
}
