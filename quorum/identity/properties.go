package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/skiffmq/skiff/internal/disk"
)

const (
	// propertiesFile is where `kafka-metadata-quorum.sh add-controller` looks for the directory id (KIP-853).
	propertiesFile = "meta.properties"
	// propertiesHeader distinguishes the file from one that Kafka has written.
	propertiesHeader = "# Written by Skiff for Kafka's tools. Changes have no effect.\n"
)

// properties returns the identity in Kafka's format. Version 1 requires a cluster id, so an empty node uses version 0.
func (m *meta) properties() string {
	if !m.formatted() {
		return fmt.Sprintf("%sversion=0\nbroker.id=%d\ndirectory.id=%s\n", propertiesHeader, m.NodeID, m.Directory)
	}
	return fmt.Sprintf("%sversion=1\nnode.id=%d\ndirectory.id=%s\ncluster.id=%s\n", propertiesHeader, m.NodeID, m.Directory, m.Plan.ClusterID)
}

// updateProperties keeps meta.properties equal to the meta file. The node does not need the file, so a failure, for
// example on a full disk, is only logged.
func (d *Directory) updateProperties() {
	path := filepath.Join(d.cfg.DataDir, propertiesFile)
	if err := writeProperties(path, d.meta.properties()); err != nil {
		d.cfg.Logger.Warn("could not write the directory id for Kafka's tools", "path", path, "error", err)
	}
}

func writeProperties(path, content string) error {
	switch old, err := disk.ReadFile(path, fileBytesMax); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case string(old) == content:
		return nil
	case !strings.HasPrefix(string(old), propertiesHeader):
		return errors.New("the file exists and was not written by Skiff")
	}
	return disk.WriteFileAtomic(path, []byte(content), 0o600)
}
