package kafkaport

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/quorum/client"
)

// kafkaError returns the code and the message of a response. err may be nil.
func (s *Server) kafkaError(err error) (code int16, message *string) {
	switch refused := client.RefusalIn(err); {
	case err == nil:
		return 0, nil
	case refused != nil:
		return client.KafkaCode(refused.Code), &refused.Message
	case errors.Is(err, client.ErrChangeOverridden):
		return kerr.InvalidRequest.Code, kmsg.StringPtr(client.ErrChangeOverridden.Error())
	case errors.Is(err, client.ErrClosed), errors.Is(err, context.Canceled), status.Code(err) == codes.Canceled:
		return kerr.NotController.Code, kmsg.StringPtr("this quorum node is stopping")
	case errors.Is(err, context.DeadlineExceeded), status.Code(err) == codes.DeadlineExceeded:
		return kerr.RequestTimedOut.Code, kmsg.StringPtr(
			"the request timed out, but may still take effect; check with `skiff quorum status`")
	}
	s.Log.Warn("request failed with UNKNOWN_SERVER_ERROR", "error", err)
	return kerr.UnknownServerError.Code, kmsg.StringPtr("internal error; see the log of the quorum node")
}
