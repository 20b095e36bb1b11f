package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// imageUID is the user id of the image, the same as in Apache's and Confluent's.
const imageUID = 1000

func (r *release) imageName() string { return r.repository + ":" + r.tag }

func (r *release) imageConfig() v1.Config {
	return v1.Config{
		// No entry point: those of other Kafka images only run the command, which Testcontainers and compose files replace.
		Cmd:          []string{"skiff", "container"},
		User:         fmt.Sprint(imageUID), // with a group, engines would leave out the other groups of /etc/group
		Env:          []string{"PATH=/usr/local/bin:/usr/bin:/bin", "SKIFF_CONTAINER=1"},
		ExposedPorts: map[string]struct{}{"9092/tcp": {}},
		Volumes:      map[string]struct{}{"/var/lib/skiff": {}},
		Healthcheck: &v1.HealthConfig{
			// A compose file that sets only its own test inherits the rest. So the timeout stays the engine's default.
			Test:     []string{"CMD", "skiff", "health", "--if-node"},
			Interval: 5 * time.Second, StartPeriod: time.Minute, Retries: 3,
		},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "Skiff",
			"org.opencontainers.image.description": "Kafka-compatible cluster with its own Raft quorum",
			"org.opencontainers.image.licenses":    "Apache-2.0 AND GPL-2.0-only AND GPL-3.0-or-later AND MIT AND MPL-2.0",
			"org.opencontainers.image.version":     r.version,
			"org.opencontainers.image.created":     r.time.Format(time.RFC3339),
		},
	}
}

// image returns the single-layer image of an architecture.
func (r *release) image(arch string) (v1.Image, error) {
	entries := append(imageFiles(), r.licencesIn("usr/share/doc/skiff/"))
	for _, p := range debianPackages {
		files, err := p.entries(arch)
		if err != nil {
			return nil, err
		}
		entries = append(entries, files...)
	}
	binary, err := r.binary("linux", arch)
	if err != nil {
		return nil, err
	}
	data, err := r.tarGzip(append(entries, entry{name: "usr/bin/skiff", mode: 0o755, source: binary}))
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer))
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: r.time}
	base, err := mutate.ConfigFile(mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1),
		types.OCIConfigJSON),
		&v1.ConfigFile{OS: "linux", Architecture: arch, Created: created, RootFS: v1.RootFS{Type: "layers"}, Config: r.imageConfig()})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base,
		mutate.Addendum{Layer: layer, History: v1.History{Created: created, CreatedBy: "make image"}})
}

// writeImage writes an OCI archive with all architectures. Docker's classic image store reads only manifest.json, which
// allows one architecture per tag, so there the tag of the arm64 image ends with -arm64.
func (r *release) writeImage() error {
	var index v1.ImageIndex = empty.Index
	var classic tarball.Manifest
	for _, arch := range architectures {
		image, err := r.image(arch)
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index,
			mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}}})
		manifest, err := image.Manifest()
		if err != nil {
			return err
		}
		tag := r.imageName()
		if arch != "amd64" {
			tag += "-" + arch
		}
		classic = append(classic, tarball.Descriptor{
			RepoTags: []string{tag}, Config: "blobs/sha256/" +
				manifest.Config.Digest.Hex, Layers: []string{"blobs/sha256/" + manifest.Layers[0].Digest.Hex},
		})
	}
	entries, err := r.layoutEntries(index)
	if err != nil {
		return err
	}
	manifest, err := json.Marshal(classic)
	if err != nil {
		return err
	}
	data, err := r.tar(append(entries, entry{name: "manifest.json", mode: 0o644, data: manifest}))
	if err != nil {
		return err
	}
	return r.write("skiff-image.tar", data)
}

// layoutEntries writes an OCI image layout to the work directory and lists its files.
func (r *release) layoutEntries(index v1.ImageIndex) ([]entry, error) {
	dir := filepath.Join(r.work, "oci")
	names := map[string]string{"org.opencontainers.image.ref.name": r.imageName(), "io.containerd.image.name": r.imageName()}
	if _, err := layout.Write(dir, mutate.AppendManifests(empty.Index,
		mutate.IndexAddendum{Add: index, Descriptor: v1.Descriptor{Annotations: names}})); err != nil {
		return nil, err
	}
	var entries []entry
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			entries = append(entries, entry{name: name, mode: 0o644, source: filepath.Join(dir, name)})
		}
		return err
	})
	return entries, err
}
