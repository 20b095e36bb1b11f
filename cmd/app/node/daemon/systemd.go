package daemon

import (
	systemd "github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"
)

// NotifyStarted reports to systemd (Type=notify) that the data directory and the ports are open.
// Without systemd it does nothing.
//
// Daemons do not wait for the quorum first. `systemctl start` would then block on the first node of a cluster, before
// the operator could start the others.
func NotifyStarted(logger hclog.Logger) {
	if _, err := systemd.SdNotify(false, systemd.SdNotifyReady); err != nil {
		logger.Warn("could not notify systemd", "error", err)
	}
}
