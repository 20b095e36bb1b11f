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
	"strings"
	"time"

	"github.com/blakesmith/ar"
	"github.com/ulikunitz/xz"
)

// The image's shell is Debian's static BusyBox. Testcontainers starts a container with `sh -c`.
const (
	busyboxVersion   = "1.35.0-4+deb12u1+b1"
	busyboxSource    = "https://snapshot.debian.org/package/busybox/1%3A1.35.0-4%2Bdeb12u1/"
	downloadBytesMax = 8 << 20
)

// busyboxPackages pins the packages. The SHA-1 is only the file's address on snapshot.debian.org.
var busyboxPackages = map[string]struct{ sha256, sha1 string }{
	"amd64": {"3d3fdbe91d4660c873e14b092c213fe81c1da6362daa236eb25d0171eb108744", "388095e72f44cefd025b869d917e45108d124655"},
	"arm64": {"732c9135564fc71337e0e05fb4da4d11e6c28c1834bce3e405e575afef2a52f5", "87bf504541e6583e6fef6ec0bc67537f53c327f2"},
}

const applets = `[ awk cat chmod chown cp cut date df du echo env false find grep gzip head hostname id kill less ln ls mkdir mv nc
	netstat nslookup ps rm sed sh sleep sort tail tar test top touch tr true vi wc wget`

// busybox returns the files of BusyBox for the image.
func busybox(arch string) ([]entry, error) {
	deb, err := downloadBusybox(arch)
	if err != nil {
		return nil, fmt.Errorf("download BusyBox: %w", err)
	}
	files, err := unpackDeb(deb)
	if err != nil {
		return nil, fmt.Errorf("unpack BusyBox: %w", err)
	}
	const copyright = "usr/share/doc/busybox-static/copyright"
	entries := []entry{
		{name: "bin/busybox", mode: 0o755, data: files["bin/busybox"]},
		{name: copyright, mode: 0o644, data: fmt.Appendf(files[copyright], "\nSource code: %s\n", busyboxSource)},
	}
	for applet := range strings.FieldsSeq(applets) {
		entries = append(entries, entry{name: "bin/" + applet, mode: 0o777, link: "busybox"})
	}
	return entries, nil
}

// downloadBusybox tries the cache, Debian's mirror, and then the archive that keeps superseded versions. The checksum makes plain
// HTTP safe.
func downloadBusybox(arch string) ([]byte, error) {
	pin, name := busyboxPackages[arch], fmt.Sprintf("busybox-static_%s_%s.deb", busyboxVersion, arch)
	valid := func(data []byte) bool { return fmt.Sprintf("%x", sha256.Sum256(data)) == pin.sha256 }
	cached := filepath.Join("../bin/downloads", name)
	if data, err := os.ReadFile(cached); err == nil && valid(data) {
		return data, nil
	}
	var errs []error
	for _, url := range []string{"http://deb.debian.org/debian/pool/main/b/busybox/" + name, "https://snapshot.debian.org/file/" + pin.sha1} {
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
