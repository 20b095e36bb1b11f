package config

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/skiffmq/skiff/internal/exit"
)

// FileBytesMax bounds a configuration file; Kafka's own example has 7 KB.
const FileBytesMax = 1 << 20

// readFiles returns the settings of several files, in order.
func readFiles(paths []string) ([]Setting, error) {
	var all []Setting
	for _, path := range paths {
		settings, err := ReadFile(path)
		if err != nil {
			return nil, err
		}
		all = append(all, settings...)
	}
	return all, nil
}

// ReadFile reads a configuration file. A missing or empty file is an error, because a node that fell back to the
// defaults could join the wrong cluster.
func ReadFile(path string) ([]Setting, error) {
	if path == "" {
		return nil, exit.Usage("pass a file name, or omit --config", "--config is empty")
	}
	data, err := ReadBounded(path)
	if err != nil {
		return nil, &exit.Error{Code: exit.CodeUsage, Cause: fmt.Sprintf("configuration file: %v", err), Fix: "pass the path of a readable file to --config", Err: err}
	}
	settings, err := parseFile(path, data)
	if err != nil {
		return nil, &exit.Error{Code: exit.CodeUsage, Cause: err.Error(), Fix: "correct the file", Err: err}
	}
	if len(settings) == 0 {
		return nil, exit.Usage("add the node's settings to the file, or omit --config", "configuration file %s has no keys", path)
	}
	return settings, nil
}

// ReadBounded reads a file, and fails if it is larger than FileBytesMax.
func ReadBounded(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, FileBytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(data) > FileBytesMax {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, FileBytesMax)
	}
	return data, nil
}

// parseFile parses .yaml and .yml files as YAML, and all others as Java properties.
func parseFile(path string, data []byte) ([]Setting, error) {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".yaml", ".yml":
		return parseYAML(path, data)
	}
	return ParseProperties(path, data)
}
