package helm

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Compiling helm takes many minutes, so the tests use conda-forge's build.
const (
	helmPackage = "kubernetes-helm-4.2.0-h519d9b9_0"
	helmURL     = "https://conda.anaconda.org/conda-forge/linux-64/" + helmPackage + ".conda"
	helmSHA256  = "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b"
)

// installHelm returns the path of the pinned helm. It is kept beside the other tools.
var installHelm = sync.OnceValues(func() (string, error) {
	path := filepath.Join(cmp.Or(os.Getenv("TOOLS"), "../../../bin/tools"), helmPackage)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	response, err := (&http.Client{Timeout: 5 * time.Minute}).Get(helmURL)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	archive, err := io.ReadAll(io.LimitReader(response.Body, 64<<20))
	if err != nil {
		return "", err
	}
	if fmt.Sprintf("%x", sha256.Sum256(archive)) != helmSHA256 {
		return "", fmt.Errorf("%s (%s) does not have the SHA-256 %s", helmURL, response.Status, helmSHA256)
	}
	binary, err := unpackHelm(archive)
	if err != nil {
		return "", err
	}
	return path, cmp.Or(os.MkdirAll(filepath.Dir(path), 0o755),
		os.WriteFile(path+".new", binary, 0o755), os.Rename(path+".new", path))
})

// unpackHelm reads a conda package, which is a zip file with a tar.zst in it.
func unpackHelm(archive []byte) ([]byte, error) {
	outer, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		return nil, err
	}
	compressed, err := outer.Open("pkg-" + helmPackage + ".tar.zst")
	if err != nil {
		return nil, err
	}
	inner, err := zstd.NewReader(compressed)
	if err != nil {
		return nil, err
	}
	defer inner.Close()
	for files := tar.NewReader(inner); ; {
		header, err := files.Next()
		if err != nil {
			return nil, fmt.Errorf("find bin/helm: %w", err)
		}
		if header.Name == "bin/helm" {
			return io.ReadAll(files)
		}
	}
}

// tryRender returns the manifests of the release "skiff". The error includes helm's message.
func tryRender(t *testing.T, values string, flags ...string) (string, error) {
	t.Helper()
	if testing.Short() || runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("-short: downloads helm for Linux on amd64")
	}
	helm, err := installHelm()
	if err != nil {
		t.Fatalf("install helm: %v", err)
	}
	cmd := exec.Command(helm, append([]string{
		"template", "skiff", "../../../packaging/helm/skiff", "--namespace", "skiff", "--set", values,
	}, flags...)...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), err
}

func render(t *testing.T, values string, flags ...string) string {
	t.Helper()
	manifests, err := tryRender(t, values, flags...)
	if err != nil {
		t.Fatal(err)
	}
	return manifests
}
