package daemon

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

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
		if separator > 4 && separator+1 < len(f) && len(f[4]) >= len(point) && strings.HasPrefix(dir+"/", strings.TrimSuffix(f[4], "/")+"/") {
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
