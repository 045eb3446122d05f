// Package netns runs a program or a test in a network namespace of its own, where all ports are free and it may add devices. It needs root, or
// a system that lets users make namespaces. The namespace reaches no other network, so a program installs what it needs first.
package netns

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// These variables are set in the environment of a process that has namespaces of its own.
const (
	networkVariable = "BARNABAS_TESTS_OWN_NETWORK"
	mountsVariable  = "BARNABAS_TESTS_OWN_MOUNTS"
)

// IsInside reports whether this process has a network namespace of [RunInside] or [RerunTest].
func IsInside() bool { return os.Getenv(networkVariable) != "" }

// HasOwnMounts reports whether this process was started with Options.OwnMounts.
func HasOwnMounts() bool { return os.Getenv(mountsVariable) != "" }

// Options change how [RerunTest] runs a test.
type Options struct {
	OwnMounts   bool   // adds namespaces for mounts and process ids; it needs root
	HostNetwork bool   // omits the network namespace
	Subtests    string // a pattern that selects subtests; all by default
}

// RerunTest runs the current test in a child process with new namespaces, and copies its output to the test's log. The child
// gets this process's environment and the flags of the test's package. RerunTest returns an error if the test fails there.
func RerunTest(t testing.TB, o Options) error {
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	if o.Subtests != "" {
		pattern += "/(" + o.Subtests + ")"
	}
	args := []string{"-test.v", "-test.run=" + pattern}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	output := t.Output()
	return run(o, args, output, output)
}

// RunInside runs this program again in a new network namespace, with these arguments and this process's environment.
func RunInside(args ...string) error { return run(Options{}, args, os.Stdout, os.Stderr) }

func run(o Options, args []string, stdout, stderr io.Writer) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	env := os.Environ()
	attributes := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if o.OwnMounts {
		args = append([]string{"--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "private", program}, args...)
		program = "unshare"
		env = append(env, mountsVariable+"=1")
	}
	if !o.HostNetwork {
		attributes.Cloneflags |= syscall.CLONE_NEWNET
		env = append(env, networkVariable+"=1")
	}
	if uid := os.Geteuid(); uid != 0 {
		attributes.Cloneflags |= syscall.CLONE_NEWUSER
		attributes.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: uid, Size: 1}}
		attributes.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getegid(), Size: 1}}
	}
	cmd := exec.Command(program, args...)
	cmd.Env = env
	cmd.Stdout, cmd.Stderr = stdout, stderr
	cmd.SysProcAttr = attributes
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run in new namespaces: %w", err)
	}
	return nil
}

// BringUpLoopback makes 127.0.0.1 work in a network that has just been made.
func BringUpLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	ifr, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	ifr.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, ifr); err != nil {
		return fmt.Errorf("bring up the loopback interface: %w", err)
	}
	return nil
}
