package env

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// ImageMark is in the properties files of the image. Other images write the variables into those files at startup.
	ImageMark = "# KAFKA_* variables override this file."
	// StartFileVariable is set by kafka-server-start to the file that it has converted to variables.
	StartFileVariable = "IN_SKIFF_START_FILE"
	// GeneratedFile is the file with which the image's start scripts call kafka-server-start.
	GeneratedFile = "/etc/kafka/kafka.properties"
)

// The directories in which the images of Apache and Bitnami look for server.properties.
var configDirectories = []string{"/mnt/shared/config", "/bitnami/kafka/config", "/opt/bitnami/kafka/config"}

// fallbackFiles are the properties files of the image that users replace.
// Other images prefer variables to them, or ignore them.
var fallbackFiles = []string{
	"/etc/kafka/docker/server.properties", "/opt/kafka/config/server.properties",
	"/opt/kafka/config/kraft/server.properties",
	GeneratedFile, "/etc/kafka/server.properties", "/etc/kafka/kraft/server.properties",
}

// startScripts are the directories with the steps of another image's default command.
var startScripts = []string{"/etc/kafka/docker", "/etc/confluent/docker", "/opt/bitnami/scripts"}

func (l *loader) readMounts() error {
	mounts, err := os.ReadFile(filepath.Join(l.root, "proc/self/mounts"))
	if err != nil {
		return exit.Failed("outside a Linux container, use `skiff up`", "list the volumes: %v", err)
	}
	_, scripted := l.environ.lookup(StartFileVariable)
	for line := range strings.Lines(string(mounts)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		point := fields[1]
		l.mounts = append(l.mounts, point)
		if !scripted && !strings.Contains(point, ".properties") &&
			slices.ContainsFunc(startScripts, func(dir string) bool { return strings.HasPrefix(point+"/", dir+"/") }) {
			l.warn(point +
				" is mounted, but the image's default command runs no start script; to run it, set the command of the other image")
		}
	}
	return nil
}

// hasRoleVariable reports whether variables describe the node.
func (e environment) hasRoleVariable() bool {
	return slices.ContainsFunc(containerVariables(e), func(v variable) bool { return v.suffix == "PROCESS_ROLES" })
}

// readMountedFile reads the first server.properties. Container engines create an empty directory for a mistyped host
// path, and the defaults would then start a new, empty cluster (KAFKA-17953). So a mount without the file is an error,
// unless variables describe the node.
func (l *loader) readMountedFile() error {
	var paths []string
	for _, dir := range configDirectories {
		path := dir + "/server.properties"
		if _, err := os.Lstat(filepath.Join(l.root, path)); !errors.Is(err, fs.ErrNotExist) {
			paths = append(paths, path)
			continue
		}
		// /bitnami/kafka is the volume for the data, and usually has no configuration.
		mounted := slices.Contains(l.mounts, dir) ||
			dir != "/bitnami/kafka/config" && slices.Contains(l.mounts, filepath.Dir(dir))
		switch {
		case !mounted || paths != nil:
		case l.environ.hasRoleVariable():
			l.warn(dir + " is mounted but has no server.properties, so only variables configure the node")
		default:
			return exit.Usage("check the host path of the mount, or remove the mount",
				"%s is mounted but has no server.properties", dir)
		}
	}
	if paths != nil {
		if err := l.putFile(paths[0]); err != nil {
			return err
		}
		for _, path := range paths[1:] {
			l.warnIfReplaced(path, paths[0]+" takes precedence")
		}
	}
	return l.readFallbackFile(paths != nil && l.isReplaced(paths[0]))
}

// readFallbackFile reads a file that the user has put in the place of one of the image, unless the node has another
// configuration. The defaults would drop the security settings of that file.
func (l *loader) readFallbackFile(hasFile bool) error {
	started, _ := l.environ.lookup(StartFileVariable)
	if started != "" && started != GeneratedFile {
		return nil // the command has named its file
	}
	configured := hasFile || l.environ.hasRoleVariable()
	for _, path := range fallbackFiles {
		switch {
		case path == started:
		case configured:
			l.warnIfReplaced(path,
				"variables or another file configure the node; to use it too, mount it at /mnt/shared/config/server.properties")
		case l.isReplaced(path):
			configured = true
			if err := l.putFile(path); err != nil {
				return err
			}
		}
	}
	return nil
}

// isReplaced reports whether something other than the image's own file is at path.
func (l *loader) isReplaced(path string) bool {
	content, err := config.ReadBounded(filepath.Join(l.root, path))
	return !errors.Is(err, fs.ErrNotExist) && !bytes.Contains(content, []byte(ImageMark))
}

func (l *loader) warnIfReplaced(path, reason string) {
	if l.isReplaced(path) {
		l.warn(path + " is ignored, because " + reason)
	}
}

func (l *loader) putFile(path string) error {
	settings, err := config.ReadFile(filepath.Join(l.root, path))
	for _, s := range settings {
		l.put(s)
	}
	return err
}
