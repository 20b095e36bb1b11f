package config

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyKafkasDirectoriesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		files   map[string]string
		refused bool
	}{
		"empty":                              {},
		"of Kafka":                           {map[string]string{"meta.properties": "version=1"}, true},
		"quorum node with a damaged header":  {map[string]string{"meta.properties": "version=1", "meta": ""}, false},
		"quorum node that has lost its meta": {map[string]string{"meta.properties": "# Written by Skiff for Kafka's tools."}, false},
	} {
		dir := t.TempDir()
		for file, text := range c.files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := RefuseKafkaDirectory(dir, "log.dirs"); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
