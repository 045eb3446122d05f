package peers

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// Process is one started program whose output goes to a file.
type Process struct {
	Pid     int
	LogPath string

	cmd  *exec.Cmd
	done chan struct{} // closed once the process has been waited for
	err  error         // what Wait said; read after done
}

// startProcess starts a program in its own process group. It dies with us.
func startProcess(logPath, dir string, env []string, program string, args ...string) (*Process, error) {
	out, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Pid: cmd.Process.Pid, LogPath: logPath, cmd: cmd, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// Err is how the process exited; nil for exit code 0. Only after Done.
func (p *Process) Err() error { return p.err }

// Kill ends the process as a power cut would, and waits until it is gone.
func (p *Process) Kill() {
	p.cmd.Process.Signal(syscall.SIGKILL)
	<-p.done
}

// Stop asks the process to exit and waits for it; after the timeout it kills it
// and says so.
func (p *Process) Stop(timeout time.Duration) error {
	p.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		return nil
	case <-time.After(timeout):
		p.Kill()
		return fmt.Errorf("process %d did not stop within %v of SIGTERM", p.Pid, timeout)
	}
}

// waitForPort waits until something listens on addr, as long as the process lives.
func (p *Process) waitForPort(addr string, timeout time.Duration) error {
	err := testkit.Poll(context.Background(), "a listener on "+addr, func() error {
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err == nil {
			conn.Close()
			return nil
		}
		select {
		case <-p.done:
			return testkit.Permanent(fmt.Errorf("the process exited before it listened: %v", p.err))
		default:
			return err
		}
	}, testkit.Within(timeout), testkit.Every(2*time.Millisecond))
	if err != nil {
		return fmt.Errorf("%w\n%s", err, p.logTail())
	}
	return nil
}

func (p *Process) logTail() []byte {
	data, err := os.ReadFile(p.LogPath)
	if err != nil {
		return []byte(err.Error())
	}
	return tail(data, 4000)
}

func mkdirs(paths ...string) error {
	for _, p := range paths {
		if err := os.MkdirAll(filepath.Clean(p), 0o755); err != nil {
			return err
		}
	}
	return nil
}
