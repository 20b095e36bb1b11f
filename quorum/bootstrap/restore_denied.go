package bootstrap

import (
	"crypto/x509"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
)

// refuseDeniedVoters refuses a voter whose certificate the restored metadata denies. The other voters and the brokers would
// not connect to it, and only an active controller can undo a denial.
func (f *flow) refuseDeniedVoters() error {
	list := access.DenyList(f.restore.Image)
	for _, v := range f.voters {
		certificate, err := x509.ParseCertificate(f.status[v.NodeID].GetTls().GetCertificate())
		if err != nil || f.opts.TLS == nil {
			continue // a node without TLS
		}
		holder, err := f.opts.TLS.Holder(certificate)
		if name, denied := list.Covers(holder); err == nil && denied {
			return exit.Refused("nothing was changed; give the node an unused id and a new certificate, or leave it out of --voters and add it after `skiff pki allow "+name+"`",
				"the metadata denies %s, which covers the certificate of node %d", name, v.NodeID)
		}
	}
	return nil
}
