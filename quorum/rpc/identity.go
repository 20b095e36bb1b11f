package rpc

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Keys of the gRPC metadata. Cluster id and lineage are optional in requests. An initialised node sends both in every
// response header.
const (
	// ClusterIDKey carries the cluster id.
	ClusterIDKey = "skiff-cluster-id"
	// LineageKey carries the lineage as "number/uuid".
	LineageKey = "skiff-lineage"
	// SessionKey is in the response header only if the session was accepted.
	SessionKey = "skiff-session"
)

// identity is the interceptor that rejects callers from another cluster or lineage (I19).
type identity struct {
	image func() *fsm.Image
}

// check compares the caller's cluster id and lineage with this node's, and returns the response header. The lineage is
// not checked for Follow and Status, because callers need those to learn about a restore.
func (i identity) check(ctx context.Context, method string) (metadata.MD, error) {
	img := i.image()
	if img == nil {
		return nil, nil
	}
	own := metadata.Pairs(ClusterIDKey, img.ClusterID(), LineageKey, img.Lineage().ID.String())
	said, _ := metadata.FromIncomingContext(ctx)
	if id := first(said, ClusterIDKey); id != "" && id != img.ClusterID() {
		return own, statusOf(&controllerv1.Error{
			Code:    controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID,
			Message: fmt.Sprintf("the caller belongs to cluster %q, but this node belongs to cluster %q", id, img.ClusterID()),
		})
	}
	lineage := first(said, LineageKey)
	if lineage != "" && lineage != img.Lineage().ID.String() && checksLineage(method) {
		return own, statusOf(&controllerv1.Error{
			Code: controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND,
			Message: fmt.Sprintf("the quorum was restored: the caller's metadata has lineage %s, but this node has lineage %s",
				lineage, img.Lineage().ID),
		})
	}
	return own, nil
}

func checksLineage(method string) bool {
	return strings.HasPrefix(method, "/"+controllerv1.BrokerService_ServiceDesc.ServiceName+"/") ||
		strings.HasPrefix(method, "/"+controllerv1.SecurityService_ServiceDesc.ServiceName+"/") ||
		strings.HasPrefix(method, "/"+controllerv1.MirrorService_ServiceDesc.ServiceName+"/") ||
		strings.HasPrefix(method, "/"+controllerv1.AdminService_ServiceDesc.ServiceName+"/")
}

func first(md metadata.MD, key string) string {
	if values := md.Get(key); len(values) > 0 {
		return values[0]
	}
	return ""
}

func (i identity) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	own, err := i.check(ctx, info.FullMethod)
	if own != nil {
		if err := grpc.SetHeader(ctx, own); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

func (i identity) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	own, err := i.check(stream.Context(), info.FullMethod)
	if own != nil {
		if err := stream.SetHeader(own); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	return handle(srv, stream)
}
