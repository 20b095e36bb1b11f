package quorum_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// allMethods returns every gRPC method by its short name.
func allMethods() map[string]protoreflect.MethodDescriptor {
	methods := make(map[string]protoreflect.MethodDescriptor)
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			list := file.Services().Get(i).Methods()
			for j := range list.Len() {
				methods[string(list.Get(j).Name())] = list.Get(j)
			}
		}
	}
	return methods
}

// call sends requests in protobuf's text format, and returns the responses in that format.
func (q *tlsQuorum) call(conn *grpc.ClientConn, name string, requests ...string) (responses string, err error) {
	ctx, cancel := context.WithTimeout(q.t.Context(), 2*time.Second)
	defer cancel()
	method := allMethods()[name]
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/"+string(method.Parent().FullName())+"/"+name)
	q.want(err, "")
	for _, text := range requests {
		request := dynamicpb.NewMessage(method.Input())
		q.want(prototext.Unmarshal([]byte(text), request), "")
		_ = stream.SendMsg(request) // RecvMsg returns the error
	}
	for err = stream.CloseSend(); err == nil; {
		response := dynamicpb.NewMessage(method.Output())
		err = stream.RecvMsg(response)
		responses += prototext.Format(response)
	}
	if errors.Is(err, io.EOF) {
		return responses, nil
	}
	return responses, err
}

// wantAccess checks whether a call passes authorization. It may still fail for other reasons.
func (q *tlsQuorum) wantAccess(allowed bool, conn *grpc.ClientConn, name string, requests ...string) {
	q.t.Helper()
	if _, err := q.call(conn, name, requests...); (status.Code(err) != codes.PermissionDenied) != allowed {
		q.t.Errorf("%s%q: got %v, want allowed=%t", name, requests, err, allowed)
	}
}

func (q *tlsQuorum) allow(user string, op authorizer.Operation, resource authorizer.Resource) {
	const literal, allow = 3, 3
	_, err := controllerv1.NewSecurityServiceClient(q.connect(q.as(pki.Client("admin")))).CreateAcls(q.t.Context(), &controllerv1.CreateAclsRequest{
		Entries: []*metadatav1.AccessControlEntry{{
			ResourceType: int32(resource.Type), ResourceName: resource.Name, PatternType: literal,
			Principal: "User:CN=" + user, Host: "*", Operation: int32(op), Permission: allow,
		}},
	})
	q.want(err, "")
}

func TestAClientCertificateOpensNoMethod(t *testing.T) {
	t.Parallel()
	for _, settings := range []access.Settings{{}, {Enabled: true, AllowIfNoACL: true, AuditOnly: true}} {
		bubble(t, func(t *testing.T) {
			q := newTLSQuorum(t, 1, "required", settings)
			alice := q.as(pki.Client("alice"))
			conn := q.connect(alice)
			for name := range allMethods() {
				q.wantAccess(false, conn, name, "")
			}
			c, err := client.New(client.Config{Controllers: []string{q.Nodes[0].Addr}, Dial: q.Net.Host("caller").Dial, TLS: alice})
			q.want(err, "")
			defer c.Close()
			_, err = c.ActiveStatus(t.Context())
			q.want(err, "User:CN=alice may not call Status")
		})
	}
}

func TestANodeSpeaksOnlyForItself(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		broker, controller := q.connect(q.as(pki.Broker(2))), q.connect(q.as(pki.Controller(2)))
		check := func(sender, otherRole *grpc.ClientConn, name, request string) {
			for _, id := range []string{"1", "2", "-1"} {
				q.wantAccess(id == "2", sender, name, strings.Replace(request, "ID", id, 1))
			}
			q.wantLogged("request="+name+" reason=wrong_node_identity", 1)
			q.wantAccess(false, otherRole, name, strings.Replace(request, "ID", "2", 1))
		}
		for name := range strings.FieldsSeq(
			"Register Session AlterPartitions ReserveProducerIDs ReportInventory AssignReplicas ReportUsage UploadCopy FollowTopics") {
			check(broker, controller, name, "broker_id: ID")
		}
		check(broker, controller, "ReportPosition", "position {broker_id: ID}")
		check(controller, broker, "RegisterController", "registration {node_id: ID}")
		check(controller, broker, "Join", "node_id: ID")
		q.wantAccess(false, broker, "ReportInventory", "broker_id: 2", "broker_id: 1")
		for name := range strings.FieldsSeq(
			"Prepare Commit StageSnapshot SaveSnapshot Entries PrepareRecovery DownloadCopy ConfirmLineage CreateMirror AlterMirror DeleteMirror PromoteTopics") {
			q.wantAccess(false, broker, name, "")
		}
	})
}

func TestACLsApplyOnTheQuorumPort(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		alice := q.connect(q.as(pki.Client("alice")))
		for _, c := range []struct {
			method, request string
			needs           authorizer.Operation
			on              authorizer.Resource
		}{
			{"Status", "", authorizer.Describe, authorizer.Cluster()},
			{"CreateTopics", `topics {name: "a"}`, authorizer.Create, authorizer.Topic("a")},
			{"CreateTopics", `topics {name: "a"} topics {name: "b"}`, authorizer.Create, authorizer.Cluster()},
			{"DeleteTopics", `topics {name: "a"}`, authorizer.Delete, authorizer.Topic("a")},
			{"DeleteTopics", `topics {name: "a" topic_id: "0123456789abcdef"}`, authorizer.Delete, authorizer.Cluster()},
			{"CreatePartitions", `topics {name: "a"}`, authorizer.Alter, authorizer.Topic("a")},
			{"AlterConfigs", `resources {type: 2 name: "a"}`, authorizer.AlterConfigs, authorizer.Topic("a")},
			{"AlterConfigs", `resources {type: 4 name: "a"}`, authorizer.AlterConfigs, authorizer.Cluster()},
			{"AlterConfigs", `resources {type: 32 name: "a"}`, authorizer.AlterConfigs, authorizer.Group("a")},
			{"CreateDelegationToken", `owner: "User:bob"`, authorizer.CreateTokens, authorizer.User("User:bob")},
			{"ListDelegationTokens", `owners: "User:bob"`, authorizer.DescribeTokens, authorizer.User("User:bob")},
			{"ExpireDelegationToken", `token_id: "x"`, authorizer.Alter, authorizer.Cluster()},
			{"Follow", "", authorizer.ClusterAction, authorizer.Cluster()},
		} {
			for _, allowed := range []bool{false, true} {
				if allowed {
					q.allow("alice", c.needs, c.on)
				}
				q.wantAccess(allowed, alice, c.method, c.request)
				if c.needs == authorizer.Alter && c.on == authorizer.Cluster() {
					for name := range strings.FieldsSeq("CreateMirror AlterMirror DeleteMirror PromoteTopics") {
						q.wantAccess(allowed, alice, name, "")
					}
					q.wantAccess(false, alice, "FollowTopics", "") // it needs a broker's right, ClusterAction
				}
			}
		}
		q.allow("alice", authorizer.All, authorizer.Cluster())
		for name := range strings.FieldsSeq("SaveSnapshot Entries Prepare RegisterController PrepareRecovery") {
			q.wantAccess(false, alice, name, "")
		}
	})
}

func TestOnlyABrokerCanNameAnotherUser(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		q.allow("alice", authorizer.Describe, authorizer.Cluster())
		admin, alice := q.connect(q.as(pki.Client("admin"))), q.connect(q.as(pki.Client("alice")))
		broker := q.connect(q.as(pki.Broker(1)))
		epoch, err := q.register(broker, 1)
		q.want(err, "")
		forBob := `context {request_id: "0123456789abcdef" cause {principal: "User:bob" client_address: "bobs-host:1"} ` +
			forwardedBy(1, epoch) + "}"
		_, err = q.call(broker, "CreateDelegationToken", forBob)
		q.want(err, "")
		_, err = q.call(alice, "CreateDelegationToken", forBob) // a retry would return the HMAC of bob's token
		q.want(err, "User:CN=alice did not request")
		_, err = q.call(admin, "CreateDelegationToken", `context {cause {principal: "Operator:carol"}}`)
		q.want(err, "")
		for user, address := range map[string]string{"User:bob": `"bobs-host:1"`, "User:CN=admin": `"carol@caller:`} {
			q.Await("the history of "+user, func() bool {
				events, _ := q.call(admin, "History", `principal: "`+user+`"`)
				return strings.Contains(events, address)
			})
		}
	})
}

// gRPC buffers a whole request before it can be authorized, so the connection itself must be limited (I20).
func TestAClientCertificateCannotFillTheMemory(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		for user, want := range map[string]codes.Code{"alice": codes.Unavailable, "admin": codes.InvalidArgument} {
			_, err := quorumv1.NewQuorumServiceClient(q.connect(q.as(pki.Client(user)))).Commit(t.Context(),
				&quorumv1.CommitRequest{PlanId: make([]byte, 300<<10)})
			if status.Code(err) != want {
				t.Errorf("a large request of %s: %v", user, err)
			}
			conn := q.connect(q.as(pki.Client(user)))
			for range 33 {
				_, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true},
					quorumv1.QuorumService_Status_FullMethodName)
				q.want(err, "")
			}
			time.Sleep(time.Second)
			if state := conn.GetState(); (state == connectivity.Ready) != (user == "admin") {
				t.Errorf("after 33 unfinished calls of %s, the connection is %s", user, state)
			}
		}
	})
}

// The request is malformed, so decoding it would fail with the code Internal.
func TestRequestsWithoutAnyRightAreNotDecoded(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		alice, malformed := q.connect(q.as(pki.Client("alice"))), &emptypb.Empty{}
		malformed.ProtoReflect().SetUnknown([]byte{0xff})
		for name, method := range allMethods() {
			err := alice.Invoke(t.Context(), "/"+string(method.Parent().FullName())+"/"+name, malformed, &emptypb.Empty{})
			if status.Code(err) != codes.PermissionDenied {
				t.Fatalf("%s: %v", name, err)
			}
		}
	})
}

// The metadata stream would otherwise deliver the passwords that an operator sets after a break-in.
func TestAStreamEndsWithItsACL(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{Enabled: true})
		q.allow("alice", authorizer.ClusterAction, authorizer.Cluster())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		stream, err := controllerv1.NewMetadataServiceClient(q.connect(q.as(pki.Client("alice")))).Follow(ctx,
			&controllerv1.FollowRequest{})
		q.want(err, "")
		_, err = stream.Recv()
		q.want(err, "")
		const everyACL = "filters {resource_type: 1 pattern_type: 1 operation: 1 permission: 1}"
		_, err = q.call(q.connect(q.as(pki.Client("admin"))), "DeleteAcls", everyACL)
		q.want(err, "")
		for err == nil {
			_, err = stream.Recv()
		}
		q.want(err, "User:CN=alice may not call Follow")
	})
}

func TestDeniedCertificateCannotStopTheController(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		img := q.Active().Image()
		report := func(id int32) error {
			_, err := quorumv1.NewRecoveryServiceClient(q.connect(q.as(pki.Broker(id)))).ReportPosition(t.Context(), &quorumv1.ReportPositionRequest{
				Position: &quorumv1.BrokerPosition{
					BrokerId: id, ClusterId: img.ClusterID(), Lineage: img.Lineage().ID.Proto(),
					Applied: &quorumv1.Position{NextMetadataOffset: 1000},
				},
			})
			return err
		}
		q.want(report(7), "")
		q.Await("the controller to stop", func() bool { return q.Active() == nil })

		var err error
		q.denied, err = principal.ParseDenyList("skiff://test/broker/7; User:CN=admin")
		q.want(err, "")
		q.Crash(q.Nodes[0])
		q.Start(q.Nodes[0])
		q.want(report(7), "refused our certificate")
		_, err = q.status(q.connect(q.as(pki.Client("admin"))))
		q.want(err, "refused our certificate")
		q.Await("the controller to resume", func() bool { return q.Active() != nil })

		q.want(report(8), "") // a true rollback may have lost this broker's registration
		q.Await("the controller to stop", func() bool { return q.Active() == nil })
	})
}
