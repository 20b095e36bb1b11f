package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
)

// entry is a member of a tar archive: a directory if name ends with a slash, a symbolic link, or a file.
type entry struct {
	name string
	mode int64
	uid  int
	link string
	// source is the path of the file's content. If it is empty, data is the content.
	source string
	data   []byte
}

// tar returns an archive of the entries. It adds missing parent directories.
func (r *release) tar(entries []entry) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, e := range withParents(entries) {
		if e.source != "" {
			var err error
			if e.data, err = os.ReadFile(e.source); err != nil {
				return nil, err
			}
		}
		header := &tar.Header{Name: e.name, Mode: e.mode, Uid: e.uid, Size: int64(len(e.data)), ModTime: r.time}
		if e.link != "" {
			header.Typeflag, header.Linkname = tar.TypeSymlink, e.link
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(e.data); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}

func withParents(entries []entry) []entry {
	var all []entry
	seen := map[string]bool{"./": true}
	var add func(entry)
	add = func(e entry) {
		if !seen[e.name] {
			seen[e.name] = true
			add(entry{name: path.Dir(strings.TrimSuffix(e.name, "/")) + "/", mode: 0o755})
			all = append(all, e)
		}
	}
	for _, e := range entries {
		add(e)
	}
	return all
}

func (r *release) tarGzip(entries []entry) ([]byte, error) {
	data, err := r.tar(entries)
	if err != nil {
		return nil, err
	}
	return compress(data)
}

func compress(data []byte) ([]byte, error) {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(data)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// writeArchive writes the binary of a platform as a .tar.gz file, and its SBOM.
func (r *release) writeArchive(system, arch string) error {
	binary, err := r.binary(system, arch)
	if err != nil {
		return err
	}
	data, err := r.tarGzip([]entry{
		{name: "skiff", mode: 0o755, source: binary},
		{name: "LICENSE", mode: 0o644, source: "../LICENSE"},
		r.licencesIn(""),
	})
	if err != nil {
		return err
	}
	name := fmt.Sprintf("skiff_%s_%s_%s", r.version, system, arch)
	return errors.Join(r.write(name+".tar.gz", data), r.writeSBOM(name+".cdx.json", binary))
}
