// Package advice turns the errors of quorum nodes and brokers into a cause and the operator's next step.
package advice

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// KafkaMessage formats a Kafka error as "CODE: message". Without a message it uses the code's generic description.
func KafkaMessage(err error, message string) string {
	var refused *kerr.Error
	switch {
	case !errors.As(err, &refused):
		return strings.TrimSuffix(fmt.Sprintf("%v: %s", err, message), ": ")
	case message == "":
		message = refused.Description
	}
	// The message may already start with the code.
	for _, twice := range []string{refused.Message, "ERROR_CODE_" + refused.Message} {
		message = strings.TrimPrefix(message, twice+": ")
	}
	return refused.Message + ": " + message
}

// ItemError adds the name and the next step to the Kafka error of a group or another item. It returns nil for nil.
func ItemError(name string, err error) error {
	if err == nil {
		return nil
	}
	return &exit.Error{Code: exit.CodeFailed, Cause: name + ": " + KafkaMessage(err, ""), Fix: ForError(err), Err: err}
}

// ForError returns the next step for a Kafka error, or "".
func ForError(err error) string {
	var refused *kerr.Error
	switch {
	case !errors.As(err, &refused):
		return ""
	case refused.Code == kerr.NonEmptyGroup.Code:
		return "stop the consumers that `skiff group describe GROUP` lists; for static members (group.instance.id), also wait for the session timeout"
	case refused.Code == kerr.SaslAuthenticationFailed.Code || refused.Code == kerr.UnsupportedSaslMechanism.Code:
		return "check sasl.mechanism and sasl.jaas.config in the file of --command-config"
	case refused.Code == kerr.GroupIDNotFound.Code:
		return "`skiff group list` shows the existing groups"
	case refused.Code == kerr.CoordinatorNotAvailable.Code:
		return "`skiff doctor` shows whether a broker is down, or a partition of the coordinator's topic has no leader"
	case refused.Code == kerr.TransactionalIDNotFound.Code:
		return "`skiff txn list` shows the existing transactional ids"
	}
	return ForCode(controllerv1.ErrorCode(refused.Code))
}

// ForCode returns the next step for an error code, or "". The quorum uses the same codes as Kafka.
func ForCode(code controllerv1.ErrorCode) string {
	switch code {
	case controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID:
		return "`skiff topic list` shows the existing topics; `skiff topic undelete --list` shows recoverable ones"
	case controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS:
		return "`skiff topic describe NAME` shows the existing topic"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR,
		controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICA_ASSIGNMENT,
		controllerv1.ErrorCode_ERROR_CODE_BROKER_ID_NOT_REGISTERED:
		return "`skiff broker list` shows which brokers are active"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG:
		return "`skiff config get topic NAME` shows the keys and their values"
	case controllerv1.ErrorCode_ERROR_CODE_NO_REASSIGNMENT_IN_PROGRESS:
		return "`skiff reassign list` shows the running reassignments"
	case controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER:
		return "`skiff quorum status` shows whether a controller is active"
	case controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN:
		return "`skiff quorum status` shows whether a controller is active; check `skiff history` before you repeat a change"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_TOPIC_EXCEPTION:
		return "choose another name, using only ASCII letters, digits, '.', '_' and '-'"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS:
		return "the partition count must be at least 1 and can only grow; `skiff topic describe NAME` shows the current count"
	case controllerv1.ErrorCode_ERROR_CODE_PREFERRED_LEADER_NOT_AVAILABLE,
		controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE:
		return "`skiff explain TOPIC-PARTITION` shows which replicas are unavailable, and why"
	case controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED:
		return "no action is needed; `skiff topic describe NAME` shows the leaders"
	case controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION:
		return "`skiff feature list` shows the supported levels"
	case controllerv1.ErrorCode_ERROR_CODE_RESOURCE_NOT_FOUND:
		return "`skiff user list` shows the existing credentials"
	case controllerv1.ErrorCode(kerr.TopicAuthorizationFailed.Code),
		controllerv1.ErrorCode(kerr.GroupAuthorizationFailed.Code),
		controllerv1.ErrorCode(kerr.ClusterAuthorizationFailed.Code),
		controllerv1.ErrorCode(kerr.TransactionalIDAuthorizationFailed.Code):
		return "the node's audit log names the missing right; a super user can grant it with `skiff acl add`"
	case controllerv1.ErrorCode(kerr.SecurityDisabled.Code):
		return "set authorizer.class.name on the brokers; to prepare ACLs before that, pass --controllers"
	case controllerv1.ErrorCode_ERROR_CODE_UNCONFIRMED:
		return "check `skiff quorum awaiting`, then run `skiff quorum confirm`"
	}
	return ""
}

// QuorumError converts an error of the quorum client to an exit error, with a next step if one is known.
func QuorumError(what string, err error) error {
	if _, ok := errors.AsType[*exit.Error](err); ok {
		return err
	}
	if refused, ok := errors.AsType[*client.Error](err); ok {
		return &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("%s: %s",
			what, refused.Message), Fix: ForCode(refused.Code), Err: err}
	}
	return &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("%s: %v", what, err), Err: err}
}

// WithFix adds a next step to an exit error that has none.
func WithFix(err error, fix string) error {
	var stop *exit.Error
	if !errors.As(err, &stop) || stop.Fix != "" {
		return err
	}
	with := *stop
	with.Fix = fix
	return &with
}

// ForCredentials returns the next step if a quorum node has rejected the tool's credentials, or "".
func ForCredentials(err error) string {
	switch denial := client.DenialOf(err); {
	case denial == nil:
		return ""
	case client.RefusesCertificate(denial.Dial):
		return "check the certificate of --command-config with `skiff pki show`; if it is valid, an administrator can look for it in `skiff pki denied`"
	case denial.Dial != 0:
		return "pass --command-config FILE, or set SKIFF_COMMAND_CONFIG; the file needs a client certificate, like pki/admin/client.properties"
	}
	return "pass --command-config with the certificate of a super user, such as pki/admin/client.properties; if an ACL is missing, that user can grant it with `skiff acl add`"
}

// WithCredentialsFix replaces the next step of a command that the quorum has rejected. The command's own advice assumes
// that the nodes are down.
func WithCredentialsFix(err error) error {
	var stop *exit.Error
	if !errors.As(err, &stop) || stop.Code != exit.CodeFailed || ForCredentials(err) == "" {
		return err
	}
	with := *stop
	with.Fix = ForCredentials(err)
	return &with
}
