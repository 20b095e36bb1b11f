package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// UpdateFeatures, key 57, versions 0 to 2: changes feature levels atomically (KIP-584). The request is forwarded to the
// active controller.
//
// As in Kafka, any failure is a top-level error in every version. With per-feature errors, clients would assume that
// the other features were updated. Up to version 1, a successful response lists the features.
var updateFeaturesAPI = api{
	key:        57,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	alters:     true,
	guard:      guardCluster(authorizer.Alter, denyUpdateFeatures),
	handle:     handled((*Server).updateFeatures),
}

func (s *Server) updateFeatures(ctx context.Context, c *call, req *kmsg.UpdateFeaturesRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.UpdateFeaturesResponse](req)
	resp.Results = []kmsg.UpdateFeaturesResponseResult{}
	if len(req.FeatureUpdates) == 0 {
		resp.ErrorCode, resp.ErrorMessage = kerr.InvalidRequest.Code, kmsg.StringPtr("the request contains no feature updates")
		return resp, nil
	}
	timeout := adminTimeout(req.TimeoutMillis)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ask := &controllerv1.UpdateFeaturesRequest{Context: c.requestContext("UpdateFeatures", timeout), ValidateOnly: req.ValidateOnly && req.Version >= 1}
	for _, u := range req.FeatureUpdates {
		ask.Updates = append(ask.Updates,
			&controllerv1.FeatureUpdate{Name: u.Feature, Level: int32(u.MaxVersionLevel), Type: updateType(req.Version, u)})
	}
	updated, err := s.config.Controller.UpdateFeatures(ctx, ask)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = s.code(err), messageOf(clientMessage(err))
		return resp, nil
	}
	if !ask.GetValidateOnly() {
		s.awaitMetadata(ctx, updated.GetMetadataOffset())
	}
	for _, f := range updated.GetFeatures() {
		if code, message := itemCode(f.GetError()); code != 0 {
			resp.ErrorCode, resp.ErrorMessage = code, messageOf("no feature was updated: "+message)
			resp.Results = []kmsg.UpdateFeaturesResponseResult{}
			return resp, nil
		}
		m := kmsg.NewUpdateFeaturesResponseResult()
		m.Feature = f.GetName()
		resp.Results = append(resp.Results, m)
	}
	return resp, nil
}

// updateType returns the upgrade or downgrade type. Version 0 has only the AllowDowngrade flag.
func updateType(version int16, u kmsg.UpdateFeaturesRequestFeatureUpdate) controllerv1.FeatureUpdateType {
	switch {
	case version == 0 && u.AllowDowngrade:
		return controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE
	case version == 0:
		return controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE
	}
	return controllerv1.FeatureUpdateType(u.UpgradeType)
}

func denyUpdateFeatures(_ *kmsg.UpdateFeaturesRequest, resp *kmsg.UpdateFeaturesResponse) {
	resp.ErrorCode, resp.ErrorMessage = clusterDenied()
}
