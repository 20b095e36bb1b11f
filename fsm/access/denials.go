package access

import (
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/principal"
)

// DenyList returns the certificates that an image denies.
func DenyList(img *fsm.Image) principal.DenyList {
	list := make(principal.DenyList, img.NumDenials())
	for d := range img.Denials() {
		list[d.Name] = SuccessorOf(d)
	}
	return list
}

// SuccessorOf returns the certificate that a denial leaves valid.
func SuccessorOf(d fsm.Denial) principal.Successor {
	return principal.Successor{Key: d.SuccessorKey, NotBefore: time.UnixMilli(d.SuccessorNotBeforeMs)}
}

// DenyCommand returns the command that denies the certificates of a former quorum node. cluster is empty if the
// certificates have no node names. replaced is true if another node has taken over the id.
func DenyCommand(cluster string, id int32, replaced bool) string {
	if cluster == "" {
		return "skiff pki deny --cert OLD_CERTIFICATE_FILE"
	}
	command := "skiff pki deny " + principal.Node{Cluster: cluster, Role: principal.Controller, ID: id}.String()
	if replaced {
		command += " --except NEW_CERTIFICATE_FILE"
	}
	return command
}
