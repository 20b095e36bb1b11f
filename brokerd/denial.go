package brokerd

import (
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// applyDenials makes all ports and outgoing connections refuse the certificates that an image denies.
func (b *Broker) applyDenials(img *fsm.Image) {
	stores := tlsfiles.NewSet(b.cfg.ControllerTLS, b.cfg.AdminTLS)
	for _, l := range b.cfg.Listeners {
		stores = append(stores, tlsfiles.NewSet(l.Security.TLS)...)
	}
	stores.Deny(access.DenyList(img))
}

// Image returns the broker's metadata, or nil if it has none yet.
func (b *Broker) Image() *fsm.Image { return b.metadata.Image() }
