package test_test

import (
	"os"
	"runtime"
	"testing"
)

// The second build has another directory, umask, time zone and file times. It shares Go's build cache with the first.
func TestReleaseIsReproducible(t *testing.T) {
	other := t.TempDir()
	run(t, "bash", "-ec", `set -o pipefail; umask 077; cd ../..
		git ls-files -z --cached --others --exclude-standard | tar --null -T - -c | tar -xm --no-same-permissions -C "$0"
		mkdir "$0/bin" && cp -r bin/downloads "$0/bin"
		TZ=Asia/Tokyo make -C "$0" release`, other)
	run(t, "diff", "-r", dist, other+"/dist")
	run(t, "sh", "-c", "cd "+dist+" && sha256sum --check SHA256SUMS")
}

// debianRoot returns a cached root file system with systemd, dpkg and rpm.
func debianRoot(t *testing.T) string {
	t.Helper()
	root := absolute(t, "../../bin/debian-root")
	if _, err := os.Stat(root); err != nil {
		run(t, "debootstrap", "--variant=minbase", "--include=systemd,rpm", "bookworm", root+".new")
		must(t, os.Rename(root+".new", root))
	}
	return root
}

func TestReleasePackagesKeepDataUnderSystemd(t *testing.T) {
	setUp(t)
	rpmArch := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	for format, commands := range map[string]struct{ install, purge string }{
		"deb": {"dpkg -i /dist/*_" + runtime.GOARCH + ".deb", "dpkg --purge skiff"},
		// On Debian, rpm's database does not list useradd and sh.
		"rpm": {"rpm -U --replacepkgs --nodeps /dist/*." + rpmArch + ".rpm", "rpm -e skiff"},
	} {
		t.Run(format, func(t *testing.T) {
			name := start(t, "--systemd=always", "-v", absolute(t, dist)+":/dist:ro",
				"--rootfs", debianRoot(t)+":O", "/lib/systemd/systemd")
			sh := func(script string) string {
				return run(t, "podman", "exec", name, "timeout", "90", "sh", "-exc", script)
			}
			client := kcatInNetwork(t, "container:"+name, "127.0.0.1:9092")
			eventually(t, "podman", "exec", name, "systemctl", "is-active", "multi-user.target")

			sh(commands.install)
			sh(`[ "$(stat -c %U:%a /var/lib/skiff)" = skiff:750 ]
				ls /usr/share/man/man1/skiff-topic-create.1.gz /usr/share/bash-completion/completions/skiff
				systemd-analyze verify --man=no skiff-quorumd.service skiff-brokerd.service
				systemctl enable --now skiff-quorumd skiff-brokerd
				skiff quorum init --voters 101@127.0.0.1:9093`)
			awaitHealthy(t, name)
			client.produce(t, "kept")

			const state = "systemctl show -p MainPID skiff-quorumd skiff-brokerd; cksum /etc/skiff/brokerd.yaml"
			before := sh("echo 'log.level: warn' >>/etc/skiff/brokerd.yaml; " + state)
			sh(commands.install)
			if after := sh(state); after != before {
				t.Errorf("an upgrade restarted a node or changed its configuration:\n%s\n%s", before, after)
			}

			sh(commands.purge + "; [ ! -e /usr/bin/skiff ]; ! systemctl is-active skiff-brokerd skiff-quorumd")
			sh(commands.install + "; systemctl start skiff-quorumd skiff-brokerd")
			awaitHealthy(t, name)
			client.expect(t, "kept")
		})
	}
}
