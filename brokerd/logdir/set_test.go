package logdir

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/exit"
)

// paths returns paths of directories that do not exist yet.
func paths(t *testing.T, names ...string) []string {
	t.Helper()
	base := t.TempDir()
	var list []string
	for _, name := range names {
		list = append(list, filepath.Join(base, name))
	}
	return list
}

// opened opens directories, with the metadata log in the first, and unlocks them when the test ends.
func opened(t *testing.T, dirs []string) (*Set, error) {
	t.Helper()
	ds, err := Open(dirs, filepath.Join(dirs[0], MetadataName), 1)
	t.Cleanup(func() {
		if err := ds.Unlock(); err != nil && !errors.Is(err, os.ErrClosed) {
			t.Error(err)
		}
	})
	return ds, err
}

// reopened opens directories that are not locked.
func reopened(t *testing.T, dirs []string) (*Set, error) {
	t.Helper()
	ds, err := opened(t, dirs)
	if e := ds.Unlock(); e != nil {
		t.Fatal(e)
	}
	return ds, err
}

func wantRefused(t *testing.T, err error, words ...string) {
	t.Helper()
	var refused *exit.Error
	if !errors.As(err, &refused) || refused.Code != exit.CodeRefused || refused.Fix == "" {
		t.Fatalf("want a refusal with a next step, got %v", err)
	}
	for _, w := range words {
		if !strings.Contains(refused.Cause, w) {
			t.Errorf("the refusal %q does not name %q", refused.Cause, w)
		}
	}
}

func TestEachDirectoryHasAnIdentityOfItsOwn(t *testing.T) {
	dirs := paths(t, "a", "b", "c")
	one, err := reopened(t, dirs[:1])
	if err != nil || !one.List[0].fresh {
		t.Fatal(err)
	}
	first := one.List[0].meta.directory
	all, err := reopened(t, dirs)
	if err != nil {
		t.Fatal(err)
	}
	if all.List[0].meta.directory != first || all.List[0].fresh || !all.List[1].fresh {
		t.Fatal("the existing directory changed its id, or an added one is not fresh")
	}
	if err := all.Pin("AAAAAAAAAAAAAAAAAAAAAQ"); err != nil {
		t.Fatal(err)
	}
	again, err := reopened(t, []string{dirs[2], dirs[0], dirs[1]})
	if err != nil || again.List[1].meta.directory != first || again.ClusterID() != "AAAAAAAAAAAAAAAAAAAAAQ" {
		t.Fatalf("in another order: %v", err)
	}
}

// An exported field of meta enters the file, and a build that lacks the field refuses that file.
func TestMetaFileHasOnlyTheDocumentedFields(t *testing.T) {
	var got []string
	for field := range reflect.TypeFor[meta]().Fields() {
		if field.IsExported() {
			got = append(got, field.Tag.Get("json"))
		}
	}
	if want := []string{"node_id", "directory_id", "cluster_id,omitempty", "level,omitempty"}; !slices.Equal(got, want) {
		t.Errorf("the file has the fields %q, want %q", got, want)
	}
}

func TestAForeignDirectoryIsRefused(t *testing.T) {
	dirs := paths(t, "a", "b")
	mine, err := reopened(t, dirs[:1])
	if err == nil {
		err = mine.Pin("AAAAAAAAAAAAAAAAAAAAAQ")
	}
	if err != nil {
		t.Fatal(err)
	}
	theirs, _, err := openMeta(dirs[1], 1)
	if err == nil {
		err = theirs.pin("BAAAAAAAAAAAAAAAAAAAAQ")
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = reopened(t, dirs)
	wantRefused(t, err, dirs[0], dirs[1], "AAAAAAAAAAAAAAAAAAAAAQ", "BAAAAAAAAAAAAAAAAAAAAQ")

	theirs.NodeID = 2
	if err := theirs.save(); err != nil {
		t.Fatal(err)
	}
	_, err = reopened(t, dirs)
	wantRefused(t, err, dirs[1], "broker 2")

	copied, err := os.ReadFile(filepath.Join(dirs[0], metaFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(dirs[1], metaFile), copied, 0o640)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = reopened(t, dirs)
	wantRefused(t, err, dirs[0], dirs[1], "copy")

	if err := errors.Join(os.Remove(filepath.Join(dirs[1], metaFile)),
		os.MkdirAll(filepath.Join(dirs[1], "partitions", "x"), 0o750)); err != nil {
		t.Fatal(err)
	}
	_, err = reopened(t, dirs)
	wantRefused(t, err, dirs[1], "identity")

	lone := paths(t, "in-use")
	if _, err := opened(t, lone); err != nil {
		t.Fatal(err)
	}
	_, err = opened(t, append(paths(t, "other"), lone...))
	wantRefused(t, err, lone[0], "another process")
}

// A failed directory is fatal only if it is the last one or holds the metadata log. The test replaces a directory with
// a file, because permissions do not stop root.
func TestABrokerStartsWithoutADirectory(t *testing.T) {
	dirs := paths(t, "a", "b")
	broken := func(dir string) {
		err := errors.Join(os.RemoveAll(dir), os.MkdirAll(filepath.Dir(dir), 0o750), os.WriteFile(dir, nil, 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	broken(dirs[1])
	ds, err := reopened(t, dirs)
	if err != nil || len(ds.Online()) != 1 || ds.List[1].Failed == nil {
		t.Fatalf("%v, %d directories online", err, len(ds.Online()))
	}
	if err := WriteCleanStop(dirs[0], 7); err != nil {
		t.Fatal(err)
	}
	if epoch, err := ds.consumeCleanStops(); err != nil || epoch != -1 {
		t.Fatalf("the stop counts as clean despite an offline directory: epoch %d, %v", epoch, err)
	}
	broken(dirs[0])
	if _, err := reopened(t, []string{dirs[1], dirs[0]}); err == nil {
		t.Fatal("started with nothing")
	}
	if _, err := reopened(t, append(dirs[:1:1], paths(t, "well")...)); err == nil {
		t.Fatal("started without the directory of the metadata log")
	}
}

func TestACleanStopNeedsAMarkerInEveryDirectory(t *testing.T) {
	dirs := paths(t, "a", "b")
	if _, err := reopened(t, dirs); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		marks []int64
		want  int64
	}{{[]int64{7, 7}, 7}, {[]int64{7}, -1}, {[]int64{7, 8}, -1}, {nil, -1}} {
		for i, epoch := range c.marks {
			if err := WriteCleanStop(dirs[i], epoch); err != nil {
				t.Fatal(err)
			}
		}
		ds, err := reopened(t, append(dirs, paths(t, "fresh")...))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ds.consumeCleanStops(); got != c.want || err != nil {
			t.Errorf("markers %v: epoch %d, %v, want %d", c.marks, got, err, c.want)
		}
		if got, err := ds.consumeCleanStops(); got != -1 || err != nil {
			t.Errorf("markers %v speak twice: %d, %v", c.marks, got, err)
		}
	}
}

// A removed directory is logged once, with its path. A moved one is not logged.
func TestADirectoryThatDisappearsIsNamedOnce(t *testing.T) {
	dirs := paths(t, "a", "b", "c")
	var log bytes.Buffer
	remember := func(list ...string) string {
		ds, err := reopened(t, list)
		if err != nil {
			t.Fatal(err)
		}
		log.Reset()
		metadataDir, logger := filepath.Join(dirs[0], MetadataName), hclog.New(&hclog.LoggerOptions{Output: &log})
		if err := errors.Join(os.MkdirAll(metadataDir, 0o750), ds.Remember(metadataDir, logger)); err != nil {
			t.Fatal(err)
		}
		return log.String()
	}
	known := filepath.Join(dirs[0], MetadataName, knownFile)
	if said := remember(dirs[0]); said != "" {
		t.Fatal(said)
	}
	if _, err := os.Stat(known); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("a broker with one directory has a list of them: %v", err)
	}
	if said := remember(dirs...); said != "" {
		t.Fatal(said)
	}
	moved := dirs[1] + "-moved"
	if err := os.Rename(dirs[1], moved); err != nil {
		t.Fatal(err)
	}
	if said := remember(dirs[0], moved, dirs[2]); said != "" {
		t.Fatal(said)
	}
	if said := remember(dirs[0], moved); strings.Count(said, "\n") != 1 || !strings.Contains(said, dirs[2]) {
		t.Fatalf("said %q", said)
	}
	if said := remember(dirs[0], moved); said != "" {
		t.Fatalf("said again: %q", said)
	}
	if said := remember(dirs[0]); !strings.Contains(said, moved) {
		t.Fatalf("said %q", said)
	}
	if err := os.WriteFile(known, []byte("SBLD and nonsense"), 0o640); err != nil {
		t.Fatal(err)
	}
	if said := remember(dirs[0], moved); strings.Count(said, "\n") != 1 || !strings.Contains(said, "unreadable") {
		t.Fatalf("of a damaged list: %q", said)
	}
}
