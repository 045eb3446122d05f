//go:build peers

package faults

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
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

// restarted returns the nodes that have another process now.
func (w fencingWatch) restarted() (ids []int32) {
	for n, before := range w {
		if n.Pid != before.pid {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// check fails if no process has ended during a fault, and a broker has been fenced although its session had not.
func (w fencingWatch) check(f fault, lasted time.Duration) error {
	if f.looksDead || len(w.restarted()) > 0 {
		return nil
	}
	for n, before := range w {
		logged, err := readLog(n, before.logged)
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

// readLog returns what a node has logged from a position on.
func readLog(n *cluster.Node, pos int64) ([]byte, error) {
	f, err := os.Open(n.LogPath)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, pos, 1<<40))
}
