package command

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// kafkaError words a broker's refusal: its code, and the message in place of the general words of the code if there is one.
func kafkaError(err error, message string) string {
	var refused *kerr.Error
	switch {
	case !errors.As(err, &refused):
		return strings.TrimSuffix(fmt.Sprintf("%v: %s", err, message), ": ")
	case message == "":
		message = refused.Description
	}
	for _, twice := range []string{refused.Message, "ERROR_CODE_" + refused.Message} { // as errors of brokers and of the quorum begin
		message = strings.TrimPrefix(message, twice+": ")
	}
	return refused.Message + ": " + message
}

// fixFor is the next step after a broker's refusal, where one is known.
func fixFor(err error) string {
	var refused *kerr.Error
	switch {
	case !errors.As(err, &refused):
		return ""
	case refused.Code == kerr.NonEmptyGroup.Code:
		return "stop its consumers first, and wait for the session timeout of those with a group.instance.id, which do not leave; `skiff group describe GROUP` names them"
	case refused.Code == kerr.GroupIDNotFound.Code:
		return "`skiff group list` shows what is there"
	}
	return fixForCode(controllerv1.ErrorCode(refused.Code))
}

// fixForCode is the next step after a refusal, where one is known. Brokers and quorum have the same numbers.
func fixForCode(code controllerv1.ErrorCode) string {
	switch code {
	case controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID:
		return "`skiff topic list` shows what is there, `skiff topic undelete --list` what can be brought back"
	case controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS:
		return "`skiff topic describe NAME` shows what is there"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR, controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICA_ASSIGNMENT,
		controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED:
		return "`skiff broker list` shows which brokers there are and which serve"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG:
		return "`skiff config get topic NAME` shows the keys and their values"
	case controllerv1.ErrorCode_ERROR_CODE_NO_REASSIGNMENT_IN_PROGRESS:
		return "`skiff reassign list` shows what is running"
	case controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER:
		return "`skiff quorum status` says whether a controller is active, and what the nodes lack"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_TOPIC_EXCEPTION:
		return "choose another name, of ASCII letters, digits, '.', '_' and '-'"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS:
		return "a topic has at least one partition and gets only more of them; `skiff topic describe NAME` shows how many it has"
	case controllerv1.ErrorCode_ERROR_CODE_PREFERRED_LEADER_NOT_AVAILABLE, controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE:
		return "`skiff explain TOPIC-PARTITION` says who is missing, and what would bring it back"
	case controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED:
		return "nothing is left to do there; `skiff topic describe NAME` shows who leads"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION:
		return "`skiff feature list` shows the levels, and which of them every process supports"
	case controllerv1.ErrorCode_ERROR_CODE_RESOURCE_NOT_FOUND:
		return "`skiff scram list` shows what is there"
	case controllerv1.ErrorCode_ERROR_CODE_UNCONFIRMED:
		return "look at `skiff quorum awaiting`, then `skiff quorum confirm`"
	}
	return ""
}
