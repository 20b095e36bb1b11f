// Command release builds the binaries, packages, image, chart, licences, SBOMs and checksums of a release.
//
// It runs in the packaging directory: see `make release` and `make image`. The output depends only on the source, the
// flags and the Go version.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	systems       = []string{"linux", "darwin"}
	architectures = []string{"amd64", "arm64"}
)

// release holds the inputs of a build.
type release struct {
	version string
	// repository and tag name the image. The chart uses them as its defaults.
	repository, tag string
	// time is the commit time. It replaces the clock in every file.
	time time.Time
	// dist receives the results, and work holds intermediate files.
	dist, work string
	// checksums are the lines of SHA256SUMS.
	checksums []string
}

func main() {
	log.SetFlags(0)
	describe := flag.String("version", "", "output of git describe")
	epoch := flag.Int64("time", 0, "commit time in Unix seconds")
	dist := flag.String("dist", "../dist", "output directory")
	imageOnly := flag.Bool("image", false, "build only the container image, with the tag latest")
	// With localhost, an engine never pulls an unrelated "skiff" from a public registry.
	repository := flag.String("repository", "localhost/skiff", "name of the image, without a tag")
	flag.Parse()
	r := &release{time: time.Unix(*epoch, 0).UTC(), dist: *dist, repository: *repository, tag: "latest"}
	r.version = semanticVersion(*describe, r.time)
	if !*imageOnly {
		r.tag = r.version
	}
	if err := r.build(*imageOnly); err != nil {
		log.Fatalf("release: %v", err)
	}
}

// semanticVersion turns a tag into a version. A commit without a tag gets a pre-release of 0.0.0 that sorts by time.
func semanticVersion(describe string, at time.Time) string {
	if regexp.MustCompile(`^v\d+\.\d+\.\d+`).MatchString(describe) {
		return describe[1:]
	}
	return "0.0.0-" + at.Format("20060102150405") + ".g" + strings.ReplaceAll(describe, "-", ".")
}

func (r *release) build(imageOnly bool) (err error) {
	if r.work, err = os.MkdirTemp("", "skiff-release-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.work)
	if err := os.MkdirAll(r.dist, 0o755); err != nil {
		return err
	}
	if err := r.collectLicences(); err != nil {
		return fmt.Errorf("collect the licences: %w", err)
	}
	if err := r.writeImage(); err != nil || imageOnly {
		return err
	}
	if err := errors.Join(r.writeImageSBOM(), r.generateDocs(), r.writeChart(), r.writeLicences()); err != nil {
		return err
	}
	for _, arch := range architectures {
		for _, system := range systems {
			if err := r.writeArchive(system, arch); err != nil {
				return err
			}
		}
		for _, format := range []string{"deb", "rpm"} {
			if err := r.writePackage(format, arch); err != nil {
				return fmt.Errorf("%s for %s: %w", format, arch, err)
			}
		}
	}
	slices.Sort(r.checksums)
	return r.write("SHA256SUMS", []byte(strings.Join(r.checksums, "")))
}

// binary builds skiff for a platform, once, and returns its path.
func (r *release) binary(system, arch string) (string, error) {
	path := filepath.Join(r.work, system+"-"+arch)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	log.Printf("compiling for %s/%s", system, arch)
	cmd := goCommand(system, arch, "build", "-trimpath", "-buildvcs=false", "-o", path,
		"-ldflags", "-s -w -X github.com/skiffmq/skiff/cmd/app/node/daemon.release="+r.version, "./cmd/skiff")
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("compile for %s/%s: %w", system, arch, err)
	}
	return path, nil
}

// goCommand returns a go command for Skiff's module and a platform. Local settings of Go do not change its result.
func goCommand(system, arch string, args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = "..", os.Stderr
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOFLAGS=",
		"GOAMD64=v1", "GOARM64=v8.0", "GOOS="+system, "GOARCH="+arch)
	return cmd
}

// write stores a result and records its checksum.
func (r *release) write(name string, data []byte) error {
	log.Printf("%6.1f MB  %s", float64(len(data))/1e6, name)
	r.checksums = append(r.checksums, fmt.Sprintf("%x  %s\n", sha256.Sum256(data), name))
	return os.WriteFile(filepath.Join(r.dist, name), data, 0o644)
}
