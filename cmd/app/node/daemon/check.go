package daemon

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/principal"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// checkTimeout bounds each check of a configuration against DNS or the quorum.
const checkTimeout = 3 * time.Second

// CheckQuorum contacts each quorum address of a broker's configuration. It returns two lists of warnings: one for each
// address at which no quorum node responds, and one if the broker uses the id of a quorum node.
func CheckQuorum(ctx context.Context, cfg *config.Broker) (unreachable, conflicts []string) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	store, err := OpenControllerTLS(cfg.Node, principal.Broker, nil)
	if err != nil {
		return []string{err.Error()}, nil
	}
	c, err := client.New(client.Config{Controllers: cfg.BootstrapServers, TLS: store})
	if err != nil {
		return []string{err.Error()}, nil
	}
	defer c.Close()
	unreachable, conflicts = make([]string, len(cfg.BootstrapServers)), make([]string, len(cfg.BootstrapServers))
	hasOurID := func(v *quorumv1.Voter) bool { return v.GetNodeId() == cfg.NodeID }
	var requests sync.WaitGroup
	for i, address := range cfg.BootstrapServers {
		requests.Go(func() {
			switch status, err := c.QuorumStatus(ctx, address); {
			case err != nil:
				unreachable[i] = fmt.Sprintf("cannot reach a quorum node at %s (%s); start it, or correct controller.quorum.bootstrap.servers", address, client.Reason(err))
			case os.Getenv(config.CombinedVariable) != "":
				// Both roles of a container share one id, as in Kafka's combined mode.
			case status.GetNodeId() == cfg.NodeID || slices.ContainsFunc(status.GetVoters(), hasOurID):
				conflicts[i] = fmt.Sprintf("node.id=%d is also the id of a quorum node, which makes logs and per-node configs ambiguous; give new brokers ids of their own", cfg.NodeID)
			}
		})
	}
	requests.Wait()
	empty := func(warning string) bool { return warning == "" }
	return slices.DeleteFunc(unreachable, empty), slices.Compact(slices.DeleteFunc(conflicts, empty))
}

// CheckAddresses runs the address check of a configuration with the system's resolver.
func CheckAddresses(ctx context.Context, check func(context.Context, config.LookupFunc) []string) []string {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	return check(ctx, net.DefaultResolver.LookupHost)
}

// LogWarnings logs the warnings about a configuration. It logs nothing once ctx is done, because a check that was
// interrupted by the shutdown reports false failures.
func LogWarnings(ctx context.Context, logger hclog.Logger, warnings []string) {
	if ctx.Err() != nil {
		return
	}
	for _, warning := range warnings {
		logger.Warn("check the configuration", "reason", warning)
	}
}

// platform describes where the process runs.
type platform struct {
	// mountinfo is the content of /proc/self/mountinfo; see proc_pid_mountinfo(5).
	mountinfo string
	// pod is the host name under Kubernetes, and empty elsewhere.
	pod string
}

// CheckPlatform returns a warning for each data directory that a restart would empty, and for each advertised name that
// other Kubernetes pods cannot resolve. dirs must be absolute.
func CheckPlatform(dirs []string, advertised ...config.Listener) []string {
	var p platform
	if mountinfo, err := os.ReadFile("/proc/self/mountinfo"); err == nil { // only Linux has it
		p.mountinfo = string(mountinfo)
	}
	if name, err := os.Hostname(); err == nil && os.Getenv("KUBERNETES_SERVICE_HOST") != "" {
		p.pod = name
	}
	return p.warnings(dirs, advertised)
}

func (p platform) warnings(dirs []string, advertised []config.Listener) (list []string) {
	for _, dir := range dirs {
		if why := p.volatile(dir); why != "" {
			list = append(list, fmt.Sprintf("%s is on %s; use a persistent volume", dir, why))
		}
	}
	for _, l := range advertised {
		// Docker resolves container names, so a name without a dot is a mistake only under Kubernetes.
		if p.pod != "" && l.Host == p.pod && !strings.Contains(l.Host, ".") {
			list = append(list, fmt.Sprintf("advertised listener %s is the pod's name, which other pods cannot resolve; set advertised.listeners=%s://%s.SERVICE:%d with a headless service",
				l, l.Name, l.Host, l.Port))
		}
	}
	return list
}

// volatile describes the file system of dir if it does not keep data, and returns "" otherwise.
func (p platform) volatile(dir string) string {
	var source, point, kind string
	for line := range strings.Lines(p.mountinfo) {
		f := strings.Fields(line)
		separator := slices.Index(f, "-")
		// The longest mount point counts. Of two equal ones, the later hides the earlier.
		if separator > 4 && separator+1 < len(f) && len(f[4]) >= len(point) &&
			strings.HasPrefix(dir+"/", strings.TrimSuffix(f[4], "/")+"/") {
			source, point, kind = f[3], f[4], f[separator+1]
		}
	}
	switch {
	case kind == "tmpfs" || kind == "ramfs":
		return kind + ", which is lost when the machine or the pod restarts"
	case strings.Contains(source, "kubernetes.io~empty-dir"):
		return "an emptyDir volume, which is deleted with the pod"
	case p.pod != "" && point == "/": // `skiff container` warns of this for other container engines
		return "the container's own file system, which is lost at every restart"
	}
	return ""
}
