package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"
)

// assetFiles are served below /assets/. Those in vendored/ are unchanged files of the npm packages htmx.org and uplot.
// To update one, copy the file from `npm pack`, and change its name in the layout.
//
//go:embed assets
var assetFiles embed.FS

// styleSheet is the name under which all style sheets are served as one. The file of that name comes first.
const styleSheet = "console.css"

// assets are the static files.
type assets struct {
	files map[string][]byte
	// version changes with any file, so browsers can keep them for ever.
	version string
}

func loadAssets() *assets {
	a, sum := &assets{files: map[string][]byte{}}, sha256.New()
	var styles []byte
	err := fs.WalkDir(assetFiles, "assets", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := assetFiles.ReadFile(file)
		sum.Write(data)
		if name := strings.TrimPrefix(file, "assets/"); path.Ext(name) == ".css" && name != styleSheet {
			styles = append(styles, data...)
		} else {
			a.files[name] = data
		}
		return err
	})
	if err != nil {
		panic(err) // embedded files are always readable
	}
	a.files[styleSheet] = append(a.files[styleSheet], styles...)
	a.version = hex.EncodeToString(sum.Sum(nil)[:6])
	return a
}

func (a *assets) address(name string) string { return "/assets/" + name + "?v=" + a.version }

func (a *assets) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/assets/")
	data, ok := a.files[name]
	if !ok {
		http.NotFound(w, r)
		return
	}
	if r.URL.Query().Get("v") == a.version {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(data))
}
