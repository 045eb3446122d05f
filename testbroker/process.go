package testbroker

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/testbroker/internal/program"
)

// stopTimeout is how long the program may take to stop before it is killed. It usually takes milliseconds.
const stopTimeout = time.Minute

// process is a running `barnabas test-broker`.
//
// The program ends when its standard input is closed. That is a pipe whose other end only this process holds. So the program
// also ends if this process has no chance to stop it, as after a panic, a timeout or SIGKILL: the system then closes the pipe.
type process struct {
	cmd   *exec.Cmd
	stdin io.Closer
	ready readyMessage

	exited  chan struct{} // closed when the program has exited, and its log is complete
	waitErr error         // set before exited is closed

	stopOnce sync.Once
}

// readyMessage is the line of JSON that the program prints when the brokers are ready.
type readyMessage struct {
	Listeners map[string]string `json:"listeners"` // addresses of the first broker, by listener name
	Brokers   map[int32]string  `json:"brokers"`   // address of each broker's first listener, by broker id
	Control   string            `json:"control"`   // URL of the control API
}

// startProcess starts the program, and returns when its brokers are ready.
func startProcess(options []string, log *logTail) (*process, error) {
	path, err := program.Find()
	if err != nil {
		return nil, err
	}
	args := []string{"test-broker"}
	for _, option := range options {
		args = append(args, "--override", option)
	}
	p := &process{cmd: exec.Command(path, args...), exited: make(chan struct{})}
	p.cmd.Stderr = log
	p.cmd.WaitDelay = time.Second // if the program is a script, a child of that script can keep the pipe of the log open
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, errors.Join(err, p.stdin.Close())
	}
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the broker: %w", err)
	}
	line, readErr := bufio.NewReader(stdout).ReadBytes('\n')

	// This goroutine also keeps the pipe reachable. Otherwise, if TestMain drops the result of Open, the garbage collector would
	// close the pipe, and the broker would end in the middle of the tests.
	go func() {
		p.waitErr = p.cmd.Wait()
		close(p.exited)
	}()
	if readErr != nil {
		_ = p.stop() // the error below has the exit status
		return nil, fmt.Errorf("the broker has not started (%s: %s):\n%s", path, p.cmd.ProcessState, log)
	}
	if err := json.Unmarshal(line, &p.ready); err != nil || len(p.ready.Brokers) == 0 {
		p.kill()
		return nil, fmt.Errorf("%s is not the program of Barnabas: in place of the broker's addresses, it prints %q", path, line)
	}
	return p, nil
}

// stop ends the program, which removes its data. Only the first call reports an error.
func (p *process) stop() (err error) {
	p.stopOnce.Do(func() {
		_ = p.stdin.Close() // it is closed already if the program has exited
		timeout := time.NewTimer(stopTimeout)
		defer timeout.Stop()
		select {
		case <-p.exited:
			if p.waitErr != nil {
				err = fmt.Errorf("the broker has failed: %w", p.waitErr)
			}
		case <-timeout.C:
			p.kill()
			err = fmt.Errorf("the broker has not stopped within %v, and was killed", stopTimeout)
		}
	})
	return err
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails only if the program has exited
	<-p.exited
}
