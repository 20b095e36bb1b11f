//go:build linux && amd64

package crash

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// call is a kind of call at which a process is killed.
type call struct {
	name     string
	syscalls []uint64
	// onFile is set if the first argument is a file descriptor. The call then counts only for files in the scenario's
	// directory, and not for sockets, pipes or the log.
	onFile bool
	lost   loss
}

// calls are the kinds.
var calls = []call{
	{"write", []uint64{unix.SYS_WRITE, unix.SYS_PWRITE64, unix.SYS_PWRITEV2, unix.SYS_WRITEV, unix.SYS_FTRUNCATE}, true, loseNothing},
	{"sync", syncCalls, true, loseNothing},
	{"rename", []uint64{unix.SYS_RENAME, unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2}, false, loseNothing},
	{"unlink", []uint64{unix.SYS_UNLINK, unix.SYS_UNLINKAT}, false, loseNothing},
	{"power", syncCalls, true, loseUnsynced},
	{"contents", syncCalls, true, loseContents},
}

var syncCalls = []uint64{unix.SYS_FSYNC, unix.SYS_FDATASYNC, unix.SYS_SYNCFS}

// Layout of the result of PTRACE_GET_SYSCALL_INFO (ptrace(2)): op at byte 0, the call number at 24, the arguments from
// 32.
const (
	ptraceGetSyscallInfo = 0x420e
	syscallInfoBytes     = 88
	syscallInfoEntry     = 1
	syscallStop          = syscall.SIGTRAP | 0x80
)

// tracer runs one process and kills it on entry to the nth system call of one kind. All threads share one counter, so
// every call can be reached with some n.
type tracer struct {
	call  call
	nth   int
	below string // only files below it count
	// pattern is Scenario.Disk.
	pattern string

	disk    *disk // nil unless the call is a power cut
	diskErr error

	pid    int
	seen   int
	killed bool
	known  map[int]bool // threads that have stopped before
}

// run traces cmd. For a power cut, it then drops what the process has not synced.
func (t *tracer) run(ctx context.Context, cmd *exec.Cmd) (status syscall.WaitStatus, err error) {
	if t.call.lost == loseNothing {
		return t.trace(ctx, cmd)
	}
	if t.disk, err = openDisk(t.below, t.pattern); err != nil {
		return 0, err
	}
	defer t.disk.close()
	if status, err = t.trace(ctx, cmd); err != nil {
		return status, err
	}
	return status, errors.Join(t.diskErr, t.disk.cut(t.call.lost))
}

// trace runs cmd until it exits or ctx is done, and reports whether it was killed at its nth call. It locks the
// goroutine to its thread, because ptrace ties the tracee to one thread.
func (t *tracer) trace(ctx context.Context, cmd *exec.Cmd) (syscall.WaitStatus, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Ptrace: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	t.pid, t.known = cmd.Process.Pid, map[int]bool{cmd.Process.Pid: true}
	stop := context.AfterFunc(ctx, func() { _ = syscall.Kill(t.pid, syscall.SIGKILL) }) // it may have ended
	defer stop()
	var status syscall.WaitStatus
	if _, err := wait(t.pid, &status); err != nil || !status.Stopped() {
		return status, fmt.Errorf("the process did not stop at its start: %#x, %w", status, err)
	}
	const options = syscall.PTRACE_O_TRACECLONE | syscall.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_EXITKILL
	if err := syscall.PtraceSetOptions(t.pid, options); err != nil {
		return status, fmt.Errorf("trace: %w", err)
	}
	return t.follow()
}

// follow steps all threads from one system call to the next until the process exits.
func (t *tracer) follow() (syscall.WaitStatus, error) {
	var status syscall.WaitStatus
	for tid := t.pid; ; {
		deliver := t.stopped(tid, status)
		if err := syscall.PtraceSyscall(tid, int(deliver)); err != nil && !errors.Is(err, syscall.ESRCH) { // killed meanwhile
			return status, fmt.Errorf("resume thread %d: %w", tid, err)
		}
		for {
			var err error
			if tid, err = wait(-1, &status); err != nil {
				return status, fmt.Errorf("wait for the process: %w", err)
			}
			if status.Stopped() {
				break
			}
			if tid == t.pid {
				return status, nil
			}
		}
	}
}

// stopped handles a stopped thread. It returns the signal to deliver when the thread resumes, or 0.
func (t *tracer) stopped(tid int, status syscall.WaitStatus) syscall.Signal {
	fresh := !t.known[tid]
	t.known[tid] = true
	switch signal := status.StopSignal(); {
	case signal == syscallStop:
		if file, ok := t.counts(tid); ok && !t.killed {
			t.enter(file)
		}
		return 0
	case signal == syscall.SIGTRAP || fresh && signal == syscall.SIGSTOP || !status.Stopped():
		return 0 // caused by ptrace itself: a new thread, or exec
	default:
		return signal
	}
}

// enter kills the process at the nth call, and records the syncs before that.
func (t *tracer) enter(file string) {
	if t.seen++; t.seen == t.nth {
		t.killed = true
		_ = syscall.Kill(t.pid, syscall.SIGKILL) // it is stopped and cannot have ended
	} else if t.disk != nil && t.diskErr == nil {
		t.diskErr = t.disk.sync(file)
		if _, err := os.Readlink(file); err != nil {
			t.diskErr = nil // the process has ended, so the sync never ran
		}
	}
}

// counts reports whether the thread enters a call of the kind. If the call is on a file, it returns its link in /proc.
func (t *tracer) counts(tid int) (file string, ok bool) {
	var info [syscallInfoBytes]byte
	_, _, errno := syscall.RawSyscall6(syscall.SYS_PTRACE, ptraceGetSyscallInfo,
		uintptr(tid), uintptr(len(info)), uintptr(unsafe.Pointer(&info[0])), 0, 0)
	if errno != 0 || info[0] != syscallInfoEntry ||
		!slices.Contains(t.call.syscalls, binary.NativeEndian.Uint64(info[24:])) {
		return "", false
	}
	if !t.call.onFile {
		return "", true
	}
	file = fmt.Sprintf("/proc/%d/fd/%d", t.pid, int32(binary.NativeEndian.Uint64(info[32:])))
	path, err := os.Readlink(file)
	return file, err == nil && strings.HasPrefix(path, t.below)
}

// wait waits for the given process. With -1 it waits for any tracee of this thread, and ignores other children.
func wait(pid int, status *syscall.WaitStatus) (int, error) {
	for {
		tid, err := syscall.Wait4(pid, status, syscall.WALL|unix.WNOTHREAD, nil)
		if !errors.Is(err, syscall.EINTR) {
			return tid, err
		}
	}
}

// Available returns an error if this system cannot trace processes.
func Available() error {
	t := &tracer{call: calls[0], below: os.DevNull}
	status, err := t.trace(context.Background(), exec.Command("true"))
	if err != nil {
		return err
	}
	if !status.Exited() || status.ExitStatus() != 0 {
		return fmt.Errorf("the trial process exited with status %#x under ptrace", status)
	}
	return nil
}
