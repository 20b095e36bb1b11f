package rpc

import (
	"context"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// mirrorService implements MirrorService of mirror.proto.
type mirrorService struct {
	controllerv1.UnimplementedMirrorServiceServer
	Deps
}

func (s *mirrorService) CreateMirror(ctx context.Context, req *controllerv1.CreateMirrorRequest) (*controllerv1.CreateMirrorResponse, error) {
	return doAdmin(ctx, s.Deps, controller.CreateMirror, req, "CreateMirror")
}

func (s *mirrorService) AlterMirror(ctx context.Context, req *controllerv1.AlterMirrorRequest) (*controllerv1.AlterMirrorResponse, error) {
	return doAdmin(ctx, s.Deps, controller.AlterMirror, req, "AlterMirror")
}

func (s *mirrorService) DeleteMirror(ctx context.Context, req *controllerv1.DeleteMirrorRequest) (*controllerv1.DeleteMirrorResponse, error) {
	return doAdmin(ctx, s.Deps, controller.DeleteMirror, req, "DeleteMirror")
}

func (s *mirrorService) PromoteTopics(ctx context.Context, req *controllerv1.PromoteTopicsRequest) (*controllerv1.PromoteTopicsResponse, error) {
	return doAdmin(ctx, s.Deps, controller.PromoteTopics, req, "PromoteTopics")
}

func (s *mirrorService) FollowTopics(ctx context.Context, req *controllerv1.FollowTopicsRequest) (*controllerv1.FollowTopicsResponse, error) {
	if err := s.checkDiskSpace("FollowTopics"); err != nil {
		return nil, err
	}
	return do(ctx, s.Deps, controller.FollowTopics, req, byBroker(ctx, "FollowTopics"))
}
