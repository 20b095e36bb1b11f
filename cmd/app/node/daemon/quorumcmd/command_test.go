package quorumcmd

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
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

// systemd restarts a node after exit code 1, and not after 2.
func TestAMissingCertificateIsAFailureThatIsRetried(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "node.pem")
	settings, err := tlsfiles.ParseConfig(func(key string) (string, bool) {
		value, ok := map[string]string{"ssl.keystore.type": "PEM", "ssl.keystore.location": missing}[key]
		return value, ok
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = daemon.OpenTLS(settings, hclog.NewNullLogger())
	if err = exitError(err); exit.CodeOf(err) != exit.CodeFailed || !strings.Contains(err.Error(), missing) {
		t.Errorf("exit code %d: %v", exit.CodeOf(err), err)
	}
}
