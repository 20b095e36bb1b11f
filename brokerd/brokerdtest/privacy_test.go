package brokerdtest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// A broker's copy of the metadata contains SCRAM keys, and older versions left it readable by other users.
func TestABrokerMakesItsFilesPrivate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		c.CreateTopic("t", 1, 1, nil)
		b := c.Brokers[0]
		eachFile := func(visit func(path string, mode fs.FileMode) error) {
			err := filepath.Walk(b.Dir, func(path string, info fs.FileInfo, err error) error {
				if err != nil {
					return err
				}
				return visit(path, info.Mode())
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		c.Crash(b)
		eachFile(func(path string, mode fs.FileMode) error { return os.Chmod(path, mode|0o055) })
		c.Start(b)
		c.Crash(b)
		eachFile(func(path string, mode fs.FileMode) error {
			if mode&0o077 != 0 {
				t.Errorf("%s has mode %s", path, mode)
			}
			return nil
		})
	})
}
