package harness

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"syscall"
	"time"
)

// wallEpochSeconds is the time from 1885 to 1970.
// time.Now adds it to the system time, because a time.Time counts from 1885.
const wallEpochSeconds = 2_682_288_000

// CopyWithWrongClock copies a Go program and shifts the wall clock of the copy by skew. Its monotonic clock is
// unchanged, as on a machine whose date is set wrong.
//
// The usual tools do not work here. Linux time namespaces do not cover the wall clock, and libfaketime hooks the C
// library, which Go does not use. So this function changes the constant wallEpochSeconds in the machine code of
// time.Now. That needs linux/amd64; elsewhere it returns an error.
func CopyWithWrongClock(from, to string, skew time.Duration) error {
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	file, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		return err
	}
	symbols, err := file.Symbols()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == "time.Now" })
	if i < 0 {
		return errors.New("the program has no symbol time.Now")
	}
	text := file.Sections[symbols[i].Section]
	code := program[symbols[i].Value-text.Addr+text.Offset:][:symbols[i].Size]
	constant := binary.LittleEndian.AppendUint32(nil, wallEpochSeconds)
	if bytes.Count(code, constant) != 1 {
		return errors.New("time.Now does not contain the expected constant")
	}
	binary.LittleEndian.PutUint32(code[bytes.Index(code, constant):], uint32(wallEpochSeconds+skew/time.Second))
	// A child that another test forks now would inherit the open file, and running the copy would fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(to, program, 0o700)
}
