package data

import (
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestRefusedConfigOfAnUnknownBrokerNamesTheNextStep(t *testing.T) {
	broker := configTarget{kind: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER, name: "77"}
	invalid := &controllerv1.Error{Code: controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, Message: "no"}
	if refused := broker.item(invalid); !strings.Contains(refused.Fix, "skiff broker list") {
		t.Errorf("got %+v", refused)
	}
}
