package output

import (
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/internal/exit"
)

// linksMax bounds a chain of symbolic links, as Linux does.
const linksMax = 40

// Target follows symbolic links and returns the path that an output file should be renamed to. It rejects devices,
// pipes and directories, because the rename would replace them. For example, root could destroy /dev/null.
func Target(path string) (string, error) {
	at := path
	for range linksMax {
		info, err := os.Lstat(at)
		switch {
		case os.IsNotExist(err):
			return at, nil
		case err != nil:
			return "", exit.Failed("choose another file name", "%v", err)
		case info.Mode().IsRegular():
			return at, nil
		case info.Mode()&fs.ModeSymlink == 0:
			return "", exit.Usage("choose a regular file or a new name", "%s is not a regular file (%s)", path, info.Mode())
		}
		link, err := os.Readlink(at)
		if err != nil {
			return "", exit.Failed("choose another file name", "%v", err)
		}
		if !filepath.IsAbs(link) {
			link = filepath.Dir(at) + string(filepath.Separator) + link // not filepath.Join, which resolves ".." wrongly after a symbolic link
		}
		at = link
	}
	return "", exit.Usage("choose another file name", "%s: too many levels of symbolic links", path)
}
