package command

import (
	"crypto/rand"
	"os/user"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// requestContext returns a new request id together with the local user's name, which the history records. Retries must
// reuse the context, so that the controller can recognise them.
func requestContext(kind string) *controllerv1.RequestContext {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // crypto/rand.Read never returns an error
	who := "operator"
	if u, err := user.Current(); err == nil {
		who = u.Username
	}
	return &controllerv1.RequestContext{RequestId: id, Cause: &metadatav1.Cause{Principal: "Operator:" + who, RequestKind: kind}}
}
