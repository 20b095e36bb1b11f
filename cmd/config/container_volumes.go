package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/internal/exit"
)

// The directories in which the images of Apache, Bitnami and Skiff keep data. Skiff's comes last because it is always a volume.
var dataDirectories = []string{"/var/lib/kafka/data", "/bitnami/kafka/data", "/var/lib/skiff"}

// The directories in which the images of Apache and Bitnami look for server.properties. They exist only if they are mounted.
var configDirectories = []string{"/mnt/shared/config", "/bitnami/kafka/config", "/opt/bitnami/kafka/config"}

func pathExists(elem ...string) bool {
	_, err := os.Stat(filepath.Join(elem...))
	return err == nil
}

// readMountedFile reads server.properties. A directory without the file is an error: container engines create an empty directory
// for a mistyped host path, and the defaults would then start a new, empty cluster (KAFKA-17953).
func (l *containerLoader) readMountedFile() error {
	for _, dir := range configDirectories {
		if !pathExists(l.root, dir) {
			continue
		}
		path := filepath.Join(l.root, dir, "server.properties")
		if _, err := os.Stat(path); err != nil {
			return exit.Usage("check the host path of the mount, or remove the directory", "%s exists but has no readable server.properties: %v", dir, err)
		}
		settings, err := readFile(path)
		for _, s := range settings {
			l.put(s)
		}
		return err
	}
	return nil
}

// resolveDirectories chooses the default data directory and checks all data directories.
func (l *containerLoader) resolveDirectories() error {
	mounts, err := os.ReadFile(filepath.Join(l.root, "proc/self/mounts"))
	if err != nil {
		return exit.Failed("outside a Linux container, use `skiff up`", "list the volumes: %v", err)
	}
	// Existing data comes first, so that mounting another volume never hides it.
	at := slices.IndexFunc(dataDirectories, func(dir string) bool {
		return pathExists(l.root, roleDirectories(dir, RoleQuorum)) || pathExists(l.root, roleDirectories(dir, RoleBroker))
	})
	if at < 0 {
		at = slices.IndexFunc(dataDirectories, func(dir string) bool { return onVolume(string(mounts), dir) })
	}
	if at < 0 {
		at = len(dataDirectories) - 1
	}
	l.setDefault("log.dirs", dataDirectories[at])

	for _, dir := range splitList(l.value("log.dirs") + "," + l.value("metadata.log.dir")) {
		if pathExists(l.root, dir, "meta.properties") {
			return &exit.Error{
				Code: exit.CodeRefused, Cause: dir + " contains data of Apache Kafka, which Skiff cannot read; nothing was changed",
				Fix: "mount an empty volume, and copy the topics with a Kafka client",
			}
		}
		if !onVolume(string(mounts), dir) {
			l.warn(fmt.Sprintf("%s is not on a volume: its data is lost when the container is removed", dir))
		}
	}
	return nil
}

// onVolume reports whether dir is on a mount other than the root file system. mounts is the content of /proc/self/mounts.
func onVolume(mounts, dir string) bool {
	for line := range strings.Lines(mounts) {
		if fields := strings.Fields(line); len(fields) > 1 && strings.HasPrefix(filepath.Clean(dir)+"/", fields[1]+"/") {
			return true
		}
	}
	return false
}

// roleDirectories appends /quorum or /broker to each directory of a list, so that both processes can share a volume.
func roleDirectories(list string, role Role) string {
	dirs := splitList(list)
	for i, dir := range dirs {
		if dir != "*" {
			dirs[i] = filepath.Join(dir, map[Role]string{RoleQuorum: "quorum", RoleBroker: "broker"}[role])
		}
	}
	return strings.Join(dirs, ",")
}
