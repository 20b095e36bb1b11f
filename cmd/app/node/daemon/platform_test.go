package daemon

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

func TestPlatformWarnings(t *testing.T) {
	const mountinfo = `1 0 0:1 / / rw master:1 - overlay overlay rw
2 1 0:2 / /run rw - tmpfs tmpfs rw
3 2 8:1 / /run/disk rw - ext4 /dev/sda1 rw
4 1 8:2 /var/lib/kubelet/pods/x/volumes/kubernetes.io~empty-dir/data /scratch rw - xfs /dev/sda2 rw
malformed -
`
	for _, c := range []struct{ pod, dir, host, want string }{
		{"", "/run/skiff", "c1", "is on tmpfs"},
		{"", "/run/disk", "c1", ""},
		{"", "/runner", "c1", ""},
		{"c1", "/var/lib/skiff", "c1.quorum", "the container's own file system"},
		{"c1", "/scratch/quorum", "c1.quorum", "emptyDir"},
		{"c1", "/run/disk/quorum", "c1", "advertised.listeners=CONTROLLER://c1.SERVICE:9093"},
		{"c1", "/run/disk/quorum", "quorum-service", ""},
	} {
		p := platform{mountinfo: mountinfo, pod: c.pod}
		got := strings.Join(p.warnings([]string{c.dir},
			[]config.Listener{{Name: "CONTROLLER", Host: c.host, Port: 9093}}), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
