package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/barnabas-broker/barnabas/tests/faults/internal/cluster"
)

// shortSilence is a silence that ends no session of 9 s. A heartbeat may be 2 s old when it begins, and TCP may need as long
// again as the silence has lasted to send what was lost.
const shortSilence = 3 * time.Second

// fencingWatch has the process and the size of the log of each node before a fault.
type fencingWatch map[*cluster.Node]struct {
	pid    int
	logged int64
}

func watchFencing(nodes []*cluster.Node) fencingWatch {
	w := fencingWatch{}
	for _, n := range nodes {
		if info, err := os.Stat(n.LogPath); err == nil {
			before := w[n]
			before.pid, before.logged = n.Pid, info.Size()
			w[n] = before
		}
	}
	return w
}

// check fails if no process has ended during a fault, and a broker has been fenced although its session had not.
func (w fencingWatch) check(lasted time.Duration) error {
	for n, before := range w {
		if n.Pid != before.pid {
			return nil
		}
	}
	for n, before := range w {
		f, err := os.Open(n.LogPath)
		if err != nil {
			return err
		}
		logged, err := io.ReadAll(io.NewSectionReader(f, before.logged, 1<<40))
		f.Close()
		if err != nil {
			return err
		}
		for line := range bytes.Lines(logged) {
			if bytes.Contains(line, []byte("refuses new ones")) || (lasted < shortSilence && bytes.Contains(line, []byte("because its session has timed out"))) {
				return fmt.Errorf("no process has ended, and the fault lasted %v, but node %d says: %s", lasted, n.ID, line)
			}
		}
	}
	return nil
}
