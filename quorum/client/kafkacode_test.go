package client

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Controller codes below 1001 must equal Kafka's. Higher ones need an entry in kafkaCodes.
func TestEveryControllerCodeIsKafkas(t *testing.T) {
	for number, name := range controllerv1.ErrorCode_name {
		code := KafkaCode(controllerv1.ErrorCode(number))
		if number == 0 {
			if code != 0 {
				t.Errorf("%s is code %d", name, code)
			}
			continue
		}
		err := kerr.ErrorForCode(code)
		if number < firstOwnCode {
			want := strings.TrimPrefix(name, "ERROR_CODE_")
			if number == int32(kerr.NotLeaderForPartition.Code) {
				want = "NOT_LEADER_FOR_PARTITION" // kerr uses Kafka's former name
			}
			if err == nil || !strings.HasPrefix(err.Error(), want+":") {
				t.Errorf("%s is %v", name, err)
			}
			continue
		}
		if _, ok := kafkaCodes[controllerv1.ErrorCode(number)]; !ok {
			t.Errorf("%s has no line in kafkaCodes", name)
		}
	}
	if got := KafkaCode(5000); got != kerr.UnknownServerError.Code {
		t.Errorf("a code of a newer controller is %d", got)
	}
}
