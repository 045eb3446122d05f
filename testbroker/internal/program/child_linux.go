package program

import (
	"os/exec"
	"runtime"
	"syscall"
)

// runAsChild runs a command that is killed if this process ends first. Otherwise a build would go on for minutes after a test's
// timeout, beside the build of the next test process.
func runAsChild(cmd *exec.Cmd) error {
	// Linux sends the signal when the thread that has started the command ends, so this goroutine keeps the thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}
