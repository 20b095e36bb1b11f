package command

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// kafkaError formats a Kafka error as "CODE: message". Without a message it uses the code's generic description.
func kafkaError(err error, message string) string {
	var refused *kerr.Error
	switch {
	case !errors.As(err, &refused):
		return strings.TrimSuffix(fmt.Sprintf("%v: %s", err, message), ": ")
	case message == "":
		message = refused.Description
	}
	for _, twice := range []string{refused.Message, "ERROR_CODE_" + refused.Message} { // the message may already start with the code
		message = strings.TrimPrefix(message, twice+": ")
	}
	return refused.Message + ": " + message
}

// fixFor returns the next step for a Kafka error, or "".
func fixFor(err error) string {
	var refused *kerr.Error
	switch {
	case !errors.As(err, &refused):
		return ""
	case refused.Code == kerr.NonEmptyGroup.Code:
		return "stop the consumers that `skiff group describe GROUP` lists; for static members (group.instance.id), also wait for the session timeout"
	case refused.Code == kerr.GroupIDNotFound.Code:
		return "`skiff group list` shows the existing groups"
	}
	return fixForCode(controllerv1.ErrorCode(refused.Code))
}

// fixForCode returns the next step for an error code, or "". The quorum uses the same codes as Kafka.
func fixForCode(code controllerv1.ErrorCode) string {
	switch code {
	case controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID:
		return "`skiff topic list` shows the existing topics; `skiff topic undelete --list` shows recoverable ones"
	case controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS:
		return "`skiff topic describe NAME` shows the existing topic"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR, controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICA_ASSIGNMENT,
		controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED:
		return "`skiff broker list` shows which brokers are active"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG:
		return "`skiff config get topic NAME` shows the keys and their values"
	case controllerv1.ErrorCode_ERROR_CODE_NO_REASSIGNMENT_IN_PROGRESS:
		return "`skiff reassign list` shows the running reassignments"
	case controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER:
		return "`skiff quorum status` shows whether a controller is active"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_TOPIC_EXCEPTION:
		return "choose another name, using only ASCII letters, digits, '.', '_' and '-'"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS:
		return "the partition count must be at least 1 and can only grow; `skiff topic describe NAME` shows the current count"
	case controllerv1.ErrorCode_ERROR_CODE_PREFERRED_LEADER_NOT_AVAILABLE, controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE:
		return "`skiff explain TOPIC-PARTITION` shows which replicas are unavailable, and why"
	case controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED:
		return "no action is needed; `skiff topic describe NAME` shows the leaders"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION:
		return "`skiff feature list` shows the supported levels"
	case controllerv1.ErrorCode_ERROR_CODE_RESOURCE_NOT_FOUND:
		return "`skiff scram list` shows the existing credentials"
	case controllerv1.ErrorCode_ERROR_CODE_UNCONFIRMED:
		return "check `skiff quorum awaiting`, then run `skiff quorum confirm`"
	}
	return ""
}
