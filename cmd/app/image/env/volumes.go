package env

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// ownDirectory is the data directory of Skiff's image. It is always a volume.
const ownDirectory = "/var/lib/skiff"

// The directories in which the images of Confluent, Bitnami and Skiff keep data.
var dataDirectories = []string{"/var/lib/kafka/data", "/bitnami/kafka/data", ownDirectory}

// The directories in which Kafka itself and Debezium's image keep data by default.
// They count only if a writable volume is mounted exactly there.
var temporaryDirectories = []string{"/tmp/kafka-logs", "/tmp/kraft-combined-logs", "/kafka/data"}

func pathExists(elem ...string) bool {
	_, err := os.Stat(filepath.Join(elem...))
	return err == nil
}

// defaultDirectory returns the default of log.dirs.
func (l *loader) defaultDirectory() string {
	// Existing data comes first, so that mounting another volume never hides it.
	for _, dir := range slices.Concat(dataDirectories, temporaryDirectories) {
		if l.hasData(dir) {
			return dir
		}
	}
	for _, dir := range dataDirectories {
		if dir == ownDirectory || !l.onVolume(dir) {
			continue
		}
		// Apache's image never writes there, so its users mount host directories that belong to root. Only a directory
		// that is known to be empty can be passed over.
		entries, err := os.ReadDir(filepath.Join(l.root, dir))
		if err != nil || len(entries) > 0 || l.environ.forBitnami() || writable(filepath.Join(l.root, dir)) {
			return dir
		}
		l.warn(fmt.Sprintf("the volume at %s gets no data, because user %d cannot write to it; change its owner before you store records", dir, os.Geteuid()))
	}
	for _, dir := range temporaryDirectories {
		if slices.Contains(l.mounts, dir) && writable(filepath.Join(l.root, dir)) {
			return dir
		}
	}
	return ownDirectory
}

// resolveDirectories chooses the default data directory and checks all data directories.
func (l *loader) resolveDirectories() error {
	// A path that only another image makes writable is no volume, so it holds no data that the replacement could hide.
	if dir := l.value("log.dirs"); dir != "" && !strings.Contains(dir, ",") &&
		!l.onVolume(dir) && !pathExists(l.root, dir) && !writable(filepath.Join(l.root, dir)) {
		l.warn(fmt.Sprintf("log.dirs = %s (%s) is not on a volume and cannot be created, so %s is used",
			dir, l.settings["log.dirs"].Source, l.defaultDirectory()))
		delete(l.settings, "log.dirs")
	}
	if l.value("log.dirs") == "" {
		l.set("log.dirs", l.defaultDirectory())
	}

	for _, dir := range config.SplitList(l.value("log.dirs") + "," + l.value("metadata.log.dir")) {
		if pathExists(l.root, dir, "meta.properties") {
			return &exit.Error{
				Code: exit.CodeRefused, Cause: dir + " contains data of Apache Kafka, which Skiff cannot read; nothing was changed",
				Fix: "mount an empty volume, and copy the topics with a Kafka client",
			}
		}
		if !l.onVolume(dir) {
			l.warn(fmt.Sprintf("%s is not on a volume: its data is lost when the container is removed", dir))
		}
	}
	return nil
}

// resolveInitScripts finds the scripts that Bitnami's image runs before the first start of a node. The other images
// ignore that directory, and a script that waits for the broker there would block the start.
func (l *loader) resolveInitScripts() error {
	scripts, _ := filepath.Glob(filepath.Join(l.root, "docker-entrypoint-initdb.d/*.sh")) // the pattern is valid
	_, nested := l.environ.lookup(InitScriptVariable)
	switch {
	case scripts == nil || nested:
	case !l.environ.forBitnami():
		l.warn("the scripts in /docker-entrypoint-initdb.d are not run, because no KAFKA_CFG_ variable is set; run them in a second container")
	case !slices.ContainsFunc(config.SplitList(l.value("log.dirs")), l.hasData):
		l.result.InitScripts = scripts
	}
	return nil
}

// hasData reports whether a node has started with dir as a data directory.
func (l *loader) hasData(dir string) bool {
	return pathExists(l.root, roleDirectories(dir, config.RoleQuorum)) ||
		pathExists(l.root, roleDirectories(dir, config.RoleBroker))
}

// onVolume reports whether dir is on a mount other than the root file system.
func (l *loader) onVolume(dir string) bool {
	return slices.ContainsFunc(l.mounts, func(point string) bool { return strings.HasPrefix(filepath.Clean(dir)+"/", point+"/") })
}

// writable reports whether this process can write to dir, or can create it.
func writable(dir string) bool {
	err := unix.Access(dir, unix.W_OK)
	if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		return writable(filepath.Dir(dir))
	}
	return err == nil
}

// roleDirectories appends /quorum or /broker to each directory of a list, so that both processes can share a volume.
func roleDirectories(list string, role config.Role) string {
	dirs := config.SplitList(list)
	for i, dir := range dirs {
		if dir != "*" {
			dirs[i] = filepath.Join(dir, map[config.Role]string{config.RoleQuorum: "quorum", config.RoleBroker: "broker"}[role])
		}
	}
	return strings.Join(dirs, ",")
}
