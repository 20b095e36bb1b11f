package config

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/internal/exit"
)

// skiffPropertiesHeader begins the meta.properties that a quorum node writes for Kafka's tools.
const skiffPropertiesHeader = "# Written by Skiff"

// RefuseKafkaDirectories calls [RefuseKafkaDirectory] for every directory of the configuration. Call it before the
// first write to any of them.
func (n Node) RefuseKafkaDirectories() error {
	for _, key := range []string{"log.dirs", "metadata.log.dir", "snapshot.archive.dir"} {
		dirs := []string{n.Values.values[key].Text} // empty for a key of the other role
		if key == "log.dirs" {
			dirs = n.Values.list(key)
		}
		for _, dir := range dirs {
			if err := RefuseKafkaDirectory(dir, key); err != nil {
				return err
			}
		}
	}
	return nil
}

// RefuseKafkaDirectory returns an error with [exit.CodeRefused] if dir is a log directory of Apache Kafka, or would be
// created in one. Skiff would start there without topics, and Kafka refuses to start beside directories that are not
// partitions. setting is the key or flag that names dir.
func RefuseKafkaDirectory(dir, setting string) error {
	if dir == "" {
		return nil
	}
	for dir != filepath.Dir(dir) {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			break // the process reports other errors when it opens the directory
		}
		dir = filepath.Dir(dir)
	}
	if !belongsToKafka(dir) {
		return nil
	}
	return &exit.Error{
		Code: exit.CodeRefused,
		Cause: fmt.Sprintf(
			"%s contains data of Apache Kafka (meta.properties), which Skiff cannot read; nothing was changed", dir),
		Fix: fmt.Sprintf("set %s to an empty directory elsewhere, and copy the topics with a Kafka client", setting),
	}
}

// belongsToKafka reports whether dir has Kafka's meta.properties.
func belongsToKafka(dir string) bool {
	exists := func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, name))
		return err == nil
	}
	// The file meta identifies a quorum node, even if its own meta.properties is damaged.
	if !exists("meta.properties") || exists("meta") {
		return false
	}
	text, err := ReadBounded(filepath.Join(dir, "meta.properties"))
	return err != nil || !bytes.HasPrefix(text, []byte(skiffPropertiesHeader))
}
