package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/blakesmith/ar"
	"github.com/ulikunitz/xz"
)

const downloadBytesMax = 8 << 20

// debianPackage is a statically linked program from Debian.
type debianPackage struct {
	// source is the name of the source package, and sourceVersion its version in a URL.
	name, version, source, sourceVersion, licence string
	// program is the path in the package. In the image, the program has the name of the source package.
	program string
	pins    map[string]pin
}

// pin identifies the package of an architecture. The SHA-1 is only the file's address on snapshot.debian.org.
type pin struct{ sha256, sha1 string }

// debianPackages are the image's shell and its small programs.
var debianPackages = []debianPackage{{
	name: "bash-static", version: "5.2.15-2+b13", source: "bash",
	sourceVersion: "5.2.15-2", licence: "GPL-3.0-or-later", program: "bin/bash-static",
	pins: map[string]pin{
		"amd64": {"f62e37fc6c2c14417f270323066b4c621db5dc151a26f7a1f58e3fc24111d1c8", "bc7670b7ef566459d9fc6426e55e188a4786d0d7"},
		"arm64": {"b592f626c16f70b65dc44a8018a49bd115c97249102f6a41260b10d9aa6428eb", "38eec13c9196bdd9fa28629b91e5cd9edfd2ec6f"},
	},
}, {
	name: "busybox-static", version: "1.35.0-4+deb12u1+b1", source: "busybox",
	sourceVersion: "1%3A1.35.0-4%2Bdeb12u1", licence: "GPL-2.0-only", program: "bin/busybox",
	pins: map[string]pin{
		"amd64": {"3d3fdbe91d4660c873e14b092c213fe81c1da6362daa236eb25d0171eb108744", "388095e72f44cefd025b869d917e45108d124655"},
		"arm64": {"732c9135564fc71337e0e05fb4da4d11e6c28c1834bce3e405e575afef2a52f5", "87bf504541e6583e6fef6ec0bc67537f53c327f2"},
	},
}}

// entries returns the program and its copyright notice.
func (p debianPackage) entries(arch string) ([]entry, error) {
	deb, err := p.download(arch)
	if err != nil {
		return nil, fmt.Errorf("download %s: %w", p.name, err)
	}
	files, err := unpackDeb(deb)
	if err != nil {
		return nil, fmt.Errorf("unpack %s: %w", p.name, err)
	}
	copyright := "usr/share/doc/" + p.name + "/copyright"
	return []entry{
		{name: "usr/bin/" + p.source, mode: 0o755, data: files[p.program]},
		{name: copyright, mode: 0o644, data: fmt.Appendf(files[copyright], "\nSource code: %s\n", p.sourceURL())},
	}, nil
}

func (p debianPackage) sourceURL() string {
	return "https://snapshot.debian.org/package/" + p.source + "/" + p.sourceVersion + "/"
}

// download tries the cache, Debian's mirror, and then the archive that keeps superseded versions.
// The checksum makes plain HTTP safe.
func (p debianPackage) download(arch string) ([]byte, error) {
	pin, name := p.pins[arch], fmt.Sprintf("%s_%s_%s.deb", p.name, p.version, arch)
	valid := func(data []byte) bool { return fmt.Sprintf("%x", sha256.Sum256(data)) == pin.sha256 }
	cached := filepath.Join("../bin/downloads", name)
	if data, err := os.ReadFile(cached); err == nil && valid(data) {
		return data, nil
	}
	var errs []error
	for _, url := range []string{"http://deb.debian.org/debian/pool/main/" +
		path.Join(p.source[:1], p.source, name), "https://snapshot.debian.org/file/" + pin.sha1} {
		data, err := download(url)
		if err == nil && !valid(data) {
			err = fmt.Errorf("%s does not have the SHA-256 %s", url, pin.sha256)
		}
		if err == nil {
			return data, errors.Join(os.MkdirAll(filepath.Dir(cached), 0o755), os.WriteFile(cached, data, 0o644))
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

func download(url string) ([]byte, error) {
	response, err := (&http.Client{Timeout: time.Minute}).Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", url, response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, downloadBytesMax))
}

// unpackDeb returns the files of a Debian package by path.
func unpackDeb(deb []byte) (map[string][]byte, error) {
	members := ar.NewReader(bytes.NewReader(deb))
	for {
		member, err := members.Next()
		if err != nil {
			return nil, fmt.Errorf("find data.tar.xz: %w", err)
		}
		if member.Name == "data.tar.xz" {
			break
		}
	}
	data, err := xz.NewReader(members)
	if err != nil {
		return nil, err
	}
	files := make(map[string][]byte)
	for archive := tar.NewReader(data); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		if files[path.Clean(header.Name)], err = io.ReadAll(archive); err != nil {
			return nil, err
		}
	}
}
