package kafka

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// AlterConfigs, key 33, versions 0 to 2: replaces all configs of each resource. IncrementalAlterConfigs supersedes it.
// The request is forwarded to the active controller, and each resource succeeds or fails separately.
var alterConfigsAPI = api{
	key:        33,
	advertised: versions(0, 2),
	served:     versions(0, 2),
	alters:     true,
	guard:      guardInHandler("AlterConfigs on each resource"),
	handle:     handled((*Server).alterConfigs),
}

func (s *Server) alterConfigs(ctx context.Context, c *call, req *kmsg.AlterConfigsRequest) (kmsg.Response, error) {
	ask := &controllerv1.AlterConfigsRequest{ValidateOnly: req.ValidateOnly}
	for _, r := range req.Resources {
		resource := &controllerv1.AlterConfigsResource{Type: int32(r.ResourceType), Name: r.ResourceName, Replace: true}
		for _, config := range r.Configs {
			resource.Changes = append(resource.Changes, &controllerv1.ConfigChange{
				Key: config.Name, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: config.Value,
			})
		}
		ask.Resources = append(ask.Resources, resource)
	}
	resp := newResponse[*kmsg.AlterConfigsResponse](req)
	resp.Resources = []kmsg.AlterConfigsResponseResource{}
	for _, r := range s.configsAltered(ctx, c, "AlterConfigs", ask) {
		m := kmsg.NewAlterConfigsResponseResource()
		m.ResourceType, m.ResourceName, m.ErrorCode, m.ErrorMessage = r.kind, r.name, r.code, messageOf(r.message)
		resp.Resources = append(resp.Resources, m)
	}
	return resp, nil
}

// alteredResource is the result for one resource of AlterConfigs or IncrementalAlterConfigs.
type alteredResource struct {
	kind    kmsg.ConfigResourceType
	name    string
	code    int16
	message string
}

// configsAltered authorizes each resource, and alters those that are allowed.
func (s *Server) configsAltered(ctx context.Context, c *call, kind string, ask *controllerv1.AlterConfigsRequest) []alteredResource {
	var denied []alteredResource
	reload := sync.OnceValue(s.config.Process.ReloadTLS)
	ask.Resources = slices.DeleteFunc(ask.Resources, func(r *controllerv1.AlterConfigsResource) bool {
		code, message := c.authorizeConfigs(authorizer.AlterConfigs, resourceType(r.GetType()), r.GetName())
		if code == kerr.ClusterAuthorizationFailed.Code {
			message = "" // as in Kafka
		}
		if code == 0 && s.dropUnchanged(r) && !ask.GetValidateOnly() {
			if err := reload(); err != nil {
				code, message = kerr.InvalidRequest.Code, "the broker keeps its previous certificates: "+err.Error()
			}
		}
		if code != 0 {
			denied = append(denied, alteredResource{resourceType(r.GetType()), r.GetName(), code, message})
		}
		return code != 0
	})
	return append(s.forwardConfigs(ctx, c, kind, ask), denied...)
}

// dropUnchanged removes the changes that Kafka accepts for this broker and the controller would refuse, if they set the
// value that the broker has. It reports whether one of them names a keystore or a truststore: that is how tools ask
// Kafka to read the file again.
func (s *Server) dropUnchanged(r *controllerv1.AlterConfigsResource) (reload bool) {
	if s.config.Process.Has == nil || resourceType(r.GetType()) != kmsg.ConfigResourceTypeBroker ||
		r.GetName() != strconv.Itoa(int(s.config.NodeID)) {
		return false
	}
	r.Changes = slices.DeleteFunc(r.Changes, func(c *controllerv1.ConfigChange) bool {
		switch key := c.GetKey(); {
		case c.GetOperation() != controllerv1.ConfigOperation_CONFIG_OPERATION_SET || c.Value == nil:
		case key == topicconfig.UncleanLeaderElectionEnable:
			return c.GetValue() == strconv.FormatBool(topicconfig.UncleanLeaderElection(s.config.Image(), s.config.Static, ""))
		case topicconfig.DynamicOnlyInKafka(key) && s.config.Process.Has(key, c.GetValue()):
			reload = reload || strings.HasSuffix(key, "store.location")
			return true
		}
		return false
	})
	return reload
}

// forwardConfigs forwards the changes to the controller. If the call fails, every resource gets its error.
func (s *Server) forwardConfigs(ctx context.Context, c *call, kind string, ask *controllerv1.AlterConfigsRequest) []alteredResource {
	if len(ask.GetResources()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutDefault)
	defer cancel()
	var topics []string
	for _, r := range ask.GetResources() {
		if resourceType(r.GetType()) == kmsg.ConfigResourceTypeTopic {
			topics = append(topics, r.GetName())
		}
	}
	ask.Context = c.requestContext(kind, adminTimeoutDefault, topics...)
	altered, err := s.config.Controller.AlterConfigs(ctx, ask)
	if err != nil {
		code := s.code(err)
		list := make([]alteredResource, 0, len(ask.GetResources()))
		for _, r := range ask.GetResources() {
			list = append(list, alteredResource{resourceType(r.GetType()), r.GetName(), code, clientMessage(err)})
		}
		return list
	}
	if !ask.GetValidateOnly() {
		s.awaitMetadata(ctx, altered.GetMetadataOffset())
	}
	list := make([]alteredResource, 0, len(altered.GetResources()))
	for _, r := range altered.GetResources() {
		code, message := itemCode(r.GetError())
		list = append(list, alteredResource{resourceType(r.GetType()), r.GetName(), code, message})
	}
	return list
}

func resourceType(t int32) kmsg.ConfigResourceType {
	return kmsg.ConfigResourceType(t) //nolint:gosec // the value came from the client's int8
}

// itemCode converts the controller's error for one item to a Kafka code and message.
func itemCode(e *controllerv1.Error) (code int16, message string) {
	if e == nil {
		return 0, ""
	}
	return client.KafkaCode(e.GetCode()), e.GetMessage()
}
