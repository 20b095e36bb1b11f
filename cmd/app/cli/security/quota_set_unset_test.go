package security

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestRefusedQuotaNamesTheNextStep(t *testing.T) {
	invalid := &controllerv1.Error{Code: controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, Message: "no"}
	if refused := quotaItem(fsm.QuotaEntity{}, invalid); !strings.Contains(refused.Fix, "skiff quota set --help") {
		t.Errorf("a quota that is refused: %+v", refused)
	}
	if done := quotaItem(fsm.QuotaEntity{}, nil); !done.Done || done.Fix != "" {
		t.Errorf("a quota that is set: %+v", done)
	}
}
