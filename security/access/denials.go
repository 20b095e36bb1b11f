package access

import (
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/security/principal"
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
