//go:build nodesim

package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli"
)

var errInterrupted = errors.New("the command was killed")

// runCommand runs a command line of the program in a process of its own, and returns what it has printed. Its standard input
// has a password. If writes is positive, the process is killed after so many writes to the network.
func (w *world) runCommand(bootstrap, line string, writes int) (string, error) {
	var output strings.Builder
	ended := make(chan error, 1)
	p := w.newProcess("operator", hostAddress(0, 1))
	p.afterWrite = func() {
		writes--
		if writes == 0 {
			w.count("interrupted commands")
			p.kill()
			ended <- errInterrupted
			yield()
		}
	}
	variables := map[string]string{"BARNABAS_BOOTSTRAP": bootstrap}
	w.note("$ barnabas %s", line)
	p.start(func() {
		code := cli.Run(strings.Fields(line), cli.Streams{Stdin: strings.NewReader(password + "\n"), Stdout: &output, Stderr: &output, Network: p,
			Context: context.Background(), Getenv: func(name string) string { return variables[name] }})
		p.kill()
		if code != 0 {
			ended <- fmt.Errorf("exit code %d: %s", code, &output)
		}
		close(ended)
	})
	if err := <-ended; err != nil {
		p.failedCommand = line
		w.note("failed: barnabas %s: %v", line, err)
		return output.String(), err
	}
	w.note("succeeded: barnabas %s: %s", line, &output)
	return output.String(), nil
}

// tryCommand runs a command once. While there are faults, it may be interrupted.
func (s *site) tryCommand(line string) (string, error) {
	writes := 0
	if s.world.hasFaults() && oneIn(3) {
		writes = 1 + rand.N(oneOf(8, 20, 60))
	}
	return s.world.runCommand(s.bootstrap(), line, writes)
}

// command repeats a command until it succeeds, and sometimes once more. A repetition may also fail with one of the final
// texts, such as that the work is done. command returns the output of the run that has ended the step.
func (s *site) command(line string, final ...string) (output string) {
	tries := 0
	s.world.await("barnabas "+line, func() (err error) {
		time.Sleep(time.Duration(min(tries, 4)) * 500 * time.Millisecond)
		tries++
		output, err = s.tryCommand(line)
		if tries > 1 && slices.ContainsFunc(final, func(text string) bool { return strings.Contains(output, text) }) {
			return nil
		}
		return err
	})
	if oneIn(4) {
		s.world.count("repeated commands")
		s.tryCommand(line)
	}
	s.world.awaitAbandonedRequests(line)
	return output
}

// awaitAbandonedRequests waits until no broker has a request of a run of a command that has failed. Such a request can still take effect,
// and would undo the operator's next steps, which follow within milliseconds here.
func (w *world) awaitAbandonedRequests(line string) {
	w.await("the requests of barnabas "+line, func() error {
		for _, l := range w.network.links {
			if strings.HasPrefix(l.client.owner.failedCommand, line) && l.server.err == nil {
				return fmt.Errorf("%s still has its connection", l.server.owner.name)
			}
		}
		return nil
	})
}
