package env

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// Files in the first data directory. They pass a [Format] to the node, which may start in another container.
const (
	formatVotersFile = "initial-voters"
	formatUsersFile  = "initial-users"
)

// Standalone is the value of [Format.Voters] that makes the node the only voter.
const Standalone = "standalone"

// Format holds the options of `kafka-storage format` that affect a new cluster.
type Format struct {
	// Voters is empty, Standalone, or a value of KAFKA_INITIAL_CONTROLLERS.
	Voters string
	// Users are lines of SKIFF_INITIAL_USERS.
	Users []string
}

// Save stores the options in the data directory of the node that environ describes. As in Kafka, it adds no users to a
// directory that has data.
func (f Format) Save(root string, environ []string) error {
	l := &loader{root: root, environ: environ, settings: make(map[string]config.Setting)}
	if err := untilError(l.readMounts, l.readMountedFile, l.readVariables, l.resolveDirectories); err != nil {
		return err
	}
	if slices.ContainsFunc(config.SplitList(l.value("log.dirs")), l.hasData) {
		f.Users = nil
	}
	for name, text := range map[string]string{formatVotersFile: f.Voters, formatUsersFile: strings.Join(f.Users, "\n")} {
		if text == "" {
			continue
		}
		if err := writePrivate(l.formatFile(name), text); err != nil {
			return exit.Failed("make the data directory writable for the container's user",
				"store the options of the format: %w", err)
		}
	}
	return nil
}

func (l *loader) formatFile(name string) string {
	return filepath.Join(l.root, append(config.SplitList(l.value("log.dirs")), "")[0], name)
}

// writePrivate replaces a file. It does not write into a file that another user has put there.
func writePrivate(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".format-")
	if err != nil {
		return err
	}
	_, err = f.WriteString(text + "\n")
	if dir, statErr := os.Stat(filepath.Dir(path)); err == nil && statErr == nil && os.Geteuid() == 0 {
		err = f.Chown(owner(dir), -1) // an init container runs as root, and the node does not
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// readFormatFile returns the content of a file of [Format.Save], or "". Every user may write to the image's data
// directories, so the owner must be this user, root, or the owner of the directory.
func readFormatFile(path string) (string, error) {
	const fix = "remove the file, and run `kafka-storage format` as the user of the node"
	if !pathExists(path) { // the node reports a directory that it cannot use
		return "", nil
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", exit.Usage(fix, "read the options of the format: %v", err)
	}
	defer f.Close()
	info, statErr := f.Stat()
	dir, dirErr := os.Stat(filepath.Dir(path))
	data, err := io.ReadAll(io.LimitReader(f, config.FileBytesMax))
	if err := cmp.Or(statErr, dirErr, err); err != nil {
		return "", exit.Usage(fix, "read the options of the format: %v", err)
	}
	if !slices.Contains([]int{os.Geteuid(), 0, owner(dir)}, owner(info)) {
		return "", exit.Usage(fix, "%s belongs to user %d, want this user, root or the owner of the directory",
			path, owner(info))
	}
	return strings.TrimSpace(string(data)), nil
}

func owner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// applyFormat adds the options of an earlier `kafka-storage format`. Static voters take precedence.
func (l *loader) applyFormat() error {
	users, err := readFormatFile(l.formatFile(formatUsersFile))
	if users != "" {
		l.result.UsersFile = l.formatFile(formatUsersFile)
		err = l.addUsers(l.result.UsersFile, users)
	}
	if err != nil {
		return err
	}
	path := l.formatFile(formatVotersFile)
	voters, err := readFormatFile(path)
	if err != nil || voters == "" || l.value("controller.quorum.voters") != "" {
		return err
	}
	if voters == Standalone {
		// Without any servers, a node is the only voter anyway.
		if l.value("controller.quorum.bootstrap.servers") == "" {
			return nil
		}
		if voters, err = l.soleVoter(); err != nil {
			return err
		}
	}
	l.put(config.Setting{Key: "controller.quorum.voters", Value: directoryID.ReplaceAllString(voters,
		"$1"), Source: config.Source{Kind: config.SourceFile, Name: path, Line: 1}})
	return nil
}

// soleVoter returns this node as a value of controller.quorum.voters, with the address that Kafka's --standalone uses.
func (l *loader) soleVoter() (voter string, err error) {
	for _, listener := range slices.Concat(l.listeners("advertised.listeners"), l.listeners("listeners")) {
		if strings.EqualFold(listener.Name, l.quorumListener()) {
			if listener.IsWildcard() {
				listener.Host, err = os.Hostname()
			}
			return fmt.Sprintf("%s@%s", l.value("node.id"), listener.Address()), err
		}
	}
	return "", l.invalid("listeners", "--standalone needs the address of listener "+l.quorumListener(),
		"add it to listeners")
}
