package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"testing"
)

func TestBudgetClosesWhatIsNotUsed(t *testing.T) {
	const limit = 10
	budget, dir := NewFileBudget(limit), t.TempDir()
	handles := make([]*Handle, 40)
	for i := range handles {
		handles[i] = NewHandle(OSFS{}, budget, fmt.Sprintf("%s/%d", dir, i), true)
	}
	for round := range 3 {
		for i, h := range handles {
			file, err := h.Acquire()
			if err != nil {
				t.Fatal(err)
			}
			if _, err := file.WriteAt([]byte{byte(i)}, int64(round)); err != nil {
				t.Fatal(err)
			}
			h.Release()
			if n := budget.Open(); n > limit {
				t.Fatalf("%d files are open", n)
			}
		}
	}
	for i, h := range handles {
		file, err := h.Acquire()
		if err != nil {
			t.Fatal(err)
		}
		if size, err := file.Size(); size != 3 || err != nil {
			t.Fatalf("file %d: %d bytes, %v", i, size, err)
		}
		if err := errors.Join(h.Drop()); err != nil {
			t.Fatal(err)
		}
		// The file stays open until it is released.
		if _, err := file.Size(); err != nil {
			t.Fatal(err)
		}
		h.Release()
		if _, err := h.Acquire(); !errors.Is(err, fs.ErrClosed) {
			t.Fatal(err)
		}
	}
	if n := budget.Open(); n != 0 {
		t.Fatalf("%d files are open", n)
	}
}

func TestBudgetNeverClosesWhatIsInUse(t *testing.T) {
	budget, dir := NewFileBudget(minOpenFiles), t.TempDir()
	var held []*Handle
	for i := range 3 * minOpenFiles {
		h := NewHandle(OSFS{}, budget, fmt.Sprintf("%s/%d", dir, i), true)
		if _, err := h.Acquire(); err != nil {
			t.Fatal(err)
		}
		held = append(held, h)
	}
	for _, h := range held {
		if h.file == nil {
			t.Fatal("a file in use was closed")
		}
		h.Release()
	}
	one := NewHandle(OSFS{}, budget, dir+"/one", true)
	if _, err := one.Acquire(); err != nil {
		t.Fatal(err)
	}
	one.Release()
	if n := budget.Open(); n > minOpenFiles {
		t.Fatalf("%d files are open", n)
	}
}

func TestBudgetUnderContention(t *testing.T) {
	budget, dir := NewFileBudget(minOpenFiles), t.TempDir()
	handles := make([]*Handle, 30)
	for i := range handles {
		handles[i] = NewHandle(OSFS{}, budget, fmt.Sprintf("%s/%d", dir, i), true)
	}
	var wg sync.WaitGroup
	for worker := range 4 {
		wg.Go(func() {
			for i := range 2000 {
				h := handles[(i*7+worker*11)%len(handles)]
				file, err := h.Acquire()
				if err == nil {
					_, err = file.Size()
					h.Release()
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if n := budget.Open(); n > minOpenFiles+4 {
		t.Fatalf("%d files are open", n)
	}
	for _, h := range handles {
		if err := h.Drop(); err != nil {
			t.Fatal(err)
		}
	}
	if n := budget.Open(); n != 0 {
		t.Fatalf("%d files are open", n)
	}
}

func TestProcessLimitIsHalved(t *testing.T) {
	if got := NewFileBudget(0).limit; got != max(ProcessFileLimit()/2, minOpenFiles) {
		t.Fatalf("a budget of %d", got)
	}
}
