package quorumcmd

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestUnwritableDirectoryNamesTheUser(t *testing.T) {
	for _, errno := range []error{syscall.EACCES, syscall.EROFS} {
		var out strings.Builder
		code := config.Report(&out, "quorumd", exitError(&fs.PathError{Op: "mkdir", Path: "/data", Err: errno}))
		if code != exit.CodeFailed || !strings.Contains(out.String(), fmt.Sprintf("chown -R %d", os.Geteuid())) {
			t.Errorf("exit code %d: %s", code, &out)
		}
	}
}
