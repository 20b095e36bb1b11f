package manifest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// inputBytesMax limits all files together. 100,000 topics and 100,000 ACLs need about 25 MiB.
	inputBytesMax = 64 << 20
	// depthMax limits the nesting of directories, because symbolic links can form a loop.
	depthMax = 16
)

// Load reads files, directories with all YAML files below them, and "-" for stdin. A file can have several documents,
// and each counts as a file. The error names the first mistake, with its file and line.
func Load(paths []string, stdin io.Reader) (*Manifest, error) {
	p := &parser{m: newManifest(), bytesLeft: inputBytesMax, nodesLeft: nodesMax}
	p.m.OnlyUndo = true
	for _, path := range paths {
		if err := p.load(path, stdin); err != nil {
			return nil, exit.Usage("correct the input; nothing was changed (docs/operate/metadata-as-code.md has the format)",
				"%w", err)
		}
	}
	return p.m, nil
}

func (p *parser) load(path string, stdin io.Reader) error {
	if info, err := os.Stat(path); path == "-" || err != nil || !info.IsDir() {
		return p.open(path, stdin)
	}
	files, err := filesBelow(path, depthMax)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("%s has no file that ends in .yaml or .yml", path)
	}
	for _, file := range files {
		if err := p.open(file, nil); err != nil {
			return err
		}
	}
	return nil
}

// filesBelow skips hidden names, such as .git and the ..data of a mounted ConfigMap. It follows links, because --prune
// would remove what a skipped file lists.
func filesBelow(dir string, depth int) (files []string, _ error) {
	if depth == 0 {
		return nil, fmt.Errorf("%s is more than %d directories deep; is there a loop of symbolic links?", dir, depthMax)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if ext := strings.ToLower(filepath.Ext(path)); info.IsDir() {
			below, err := filesBelow(path, depth-1)
			if err != nil {
				return nil, err
			}
			files = append(files, below...)
		} else if ext == ".yaml" || ext == ".yml" {
			files = append(files, path)
		}
	}
	return files, nil
}

func (p *parser) open(path string, stdin io.Reader) error {
	if path == "-" {
		p.file, p.dir = "stdin", "."
		return p.read(stdin)
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	p.file, p.dir = path, filepath.Dir(path)
	return p.read(f)
}

// An export begins with firstLine and ends with lastLine. Without them, a pipe that broke or a full disk would leave a
// valid file with fewer ACLs, or with half of a number.
const (
	firstLine = "# Written by skiff export."
	lastLine  = "# End of the export."
)

// syntaxError splits an error of the YAML library into its line and its message. It matches any text.
var syntaxError = regexp.MustCompile(`(?s)^(?:yaml: )?(?:line (\d+): )?(.*)`)

func (p *parser) read(r io.Reader) error {
	data, err := io.ReadAll(io.LimitReader(r, p.bytesLeft+1))
	if err != nil {
		return fmt.Errorf("read %s: %w", p.file, err)
	}
	p.bytesLeft -= int64(len(data))
	if p.bytesLeft < 0 {
		return fmt.Errorf("%s: the input is larger than %d MiB", p.file, inputBytesMax>>20)
	}
	if !utf8.Valid(data) {
		return fmt.Errorf("%s:1: the input is not UTF-8", p.file)
	}
	lines := append([]byte("\n"), bytes.TrimPrefix(data, []byte("\ufeff"))...)
	if bytes.Count(lines, []byte("\n"+firstLine)) > bytes.Count(lines, []byte("\n"+lastLine)) {
		return fmt.Errorf("%s:%d: the export is incomplete: it has the line %q but not the line %q; export again, or remove both",
			p.file, bytes.Count(lines, []byte("\n")), firstLine, lastLine)
	}
	decoder, documents := yaml.NewDecoder(bytes.NewReader(data)), 0
	for p.err == nil {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF) && documents == 0:
			return fmt.Errorf("%s:1: the input is empty; expected at least one of %s", p.file, join(AllKinds))
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			parts := syntaxError.FindStringSubmatch(err.Error())
			return fmt.Errorf("%s:%s: %s", p.file, cmp.Or(parts[1], "1"), parts[2])
		case document.Content[0].Tag != "!!null":
			p.document(document.Content[0])
			documents++
		}
	}
	return p.err
}
