// Command slowsync runs a program whose calls of fsync and fdatasync take longer, as on a volume behind a network.
//
//	slowsync DELAY PROGRAM [ARGUMENT...]
//
// Each call waits for the delay, and then runs. The waits of several calls overlap, and other system calls are not slowed.
// A write to a file that was opened with O_SYNC or O_DSYNC is not slowed either. The program takes the place of this process,
// so it has the same process id. It needs Linux 5.19, but not root.
//
// A seccomp filter hands the calls to a second process, the supervisor, which lets each continue when it is due.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The filter is installed on one thread, and both the supervisor and the program have to come from that thread.
func init() { runtime.LockOSThread() }

// supervisorName is the supervisor's os.Args[0].
const supervisorName = "slowsync-supervisor"

func main() {
	fmt.Fprintln(os.Stderr, "slowsync:", run())
	os.Exit(1)
}

// run returns only with an error.
func run() error {
	isSupervisor := os.Args[0] == supervisorName
	if len(os.Args) < 3 && !isSupervisor {
		return errors.New("the arguments are a delay and a command")
	}
	delay, err := time.ParseDuration(os.Args[1])
	if err != nil {
		return err
	}
	if isSupervisor {
		return supervise(3, delay)
	}
	listener, err := installFilter()
	if err != nil {
		return fmt.Errorf("install the seccomp filter: %w", err)
	}
	supervisor := exec.Cmd{Path: "/proc/self/exe", Args: []string{supervisorName, os.Args[1]}, Stderr: os.Stderr,
		ExtraFiles: []*os.File{listener}, SysProcAttr: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}}
	if err := supervisor.Start(); err != nil {
		return err
	}
	return syscall.Exec("/usr/bin/env", append([]string{"env"}, os.Args[2:]...), os.Environ())
}

// installFilter returns the file from which the syncs of this thread and of its descendants can be received.
func installFilter() (*os.File, error) {
	const equals = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: equals, K: unix.SYS_FSYNC, Jt: 2},
		{Code: equals, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	// Without the second flag, a signal such as that of Go's preemption would restart a call, and its wait with it. Without
	// the third, some kernels would turn off speculation in the program, which slows all of its code.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, errno
	}
	return os.NewFile(fd, "seccomp"), nil
}

// notification is the kernel's struct seccomp_notif, and response is its struct seccomp_notif_resp.
type (
	notification struct {
		id uint64
		_  [72]byte
	}
	response struct {
		id    uint64
		_     [12]byte
		flags uint32
	}
)

// supervise lets each call continue after the delay. It waits in ppoll, because Go's timers can be a millisecond late.
func supervise(listener int, delay time.Duration) error {
	type call struct {
		id  uint64
		due time.Time
	}
	var waiting []call // the oldest first
	for {
		var timeout *unix.Timespec
		if len(waiting) > 0 {
			left := time.Until(waiting[0].due)
			if left <= 0 {
				err := control(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, &response{id: waiting[0].id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE})
				if err != nil && !errors.Is(err, unix.ENOENT) { // ENOENT: the caller has been killed
					return err
				}
				waiting = waiting[1:]
				continue
			}
			timeout = new(unix.NsecToTimespec(left.Nanoseconds()))
		}
		ready, err := unix.Ppoll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, timeout, nil)
		if err == nil && ready > 0 {
			var n notification
			if err = control(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, &n); err == nil {
				waiting = append(waiting, call{n.id, time.Now().Add(delay)})
			}
		}
		if err != nil && !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.ENOENT) { // ENOENT: a signal has restarted the call
			return err
		}
	}
}

func control[T any](fd int, request uintptr, argument *T) error {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(argument)))
		if errno == 0 {
			return nil
		}
		if errno != unix.EINTR {
			return errno
		}
	}
}
