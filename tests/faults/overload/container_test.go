//go:build peers

package overload

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

// container is the memory limit of one broker, across its restarts.
type container struct {
	limitBytes  int64
	group       string // the folder of its control group; empty without one
	isDataLimit bool   // the limit is that of ulimit -d
}

// newContainer must be called before the broker's cleanup is registered, because only an empty group can be removed.
func newContainer(t *testing.T, limitBytes int64) *container {
	c := &container{limitBytes: limitBytes}
	if !*usesGroups {
		return c
	}
	group, err := createGroup(limitBytes)
	if err != nil {
		t.Logf("no control group, so the anonymous memory is the judge: %v", err)
		return c
	}
	t.Cleanup(func() {
		if err := os.Remove(group); err != nil {
			t.Log(err)
		}
	})
	c.group = group
	return c
}

// createGroup creates a control group without swap. In version 1 it is below the group of this process. Version 2 allows no limits
// below a group that has processes, so there it is beside that group.
func createGroup(limitBytes int64) (string, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	var parent, limitFile, swapFile string
	if found := regexp.MustCompile(`(?m)^\d+:memory:(.*)$`).FindSubmatch(own); found != nil {
		parent, limitFile, swapFile = "/sys/fs/cgroup/memory"+string(found[1]), "memory.limit_in_bytes", "memory.swappiness"
	} else if found := regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(own); found != nil {
		parent, limitFile, swapFile = "/sys/fs/cgroup"+filepath.Dir(string(found[1])), "memory.max", "memory.swap.max"
	} else {
		return "", errors.New("this process is in no group for memory")
	}
	group, err := os.MkdirTemp(parent, "barnabas-")
	if err != nil {
		return "", err
	}
	// Only the kernel creates the files of a group. If the folder is an ordinary one, or lacks the controller, the file is missing.
	_, err = os.Stat(filepath.Join(group, limitFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(group, limitFile), fmt.Append(nil, limitBytes), 0)
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(group))
	}
	os.WriteFile(filepath.Join(group, swapFile), []byte("0"), 0) // a kernel without swap has no such file
	return group, nil
}

// confine lets a broker run in the container.
func (c *container) confine(options *peers.BrokerOptions) {
	goLimit := "" // the broker has to find the limit itself
	switch {
	case c.isDataLimit:
		options.Wrap = []string{"sh", "-c", `ulimit -d "$0" && exec "$@"`, fmt.Sprint(c.limitBytes >> 10)}
	case c.group != "":
		options.Wrap = []string{"sh", "-c", `echo $$ > "$0" && exec "$@"`, filepath.Join(c.group, "cgroup.procs")}
	default:
		goLimit = fmt.Sprint(c.limitBytes / 10 * 9)
	}
	options.Env = append(options.Env, "GOMEMLIMIT="+goLimit)
}

// watch returns the peak of a process's anonymous memory when ctx ends. It returns an error as soon as the process has ended, or
// has more than the limit.
func (c *container) watch(ctx context.Context, process *peers.Process) (peakBytes int64, _ error) {
	for {
		if sample, err := procfs.Read(process.Pid); err == nil {
			peakBytes = max(peakBytes, sample.RSSAnon)
		}
		if peakBytes > c.limitBytes {
			return peakBytes, fmt.Errorf("it has %d MiB, and a container would kill it", peakBytes>>20)
		}
		select {
		case <-ctx.Done():
			return peakBytes, nil
		case <-process.Done():
			return peakBytes, fmt.Errorf("it has ended at a peak of %d MiB: %v; %s", peakBytes>>20, process.Err(), c.kills())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// kills returns the kernel's line about the processes that it has killed in the group.
func (c *container) kills() string {
	for _, name := range []string{"memory.oom_control", "memory.events"} {
		text, _ := os.ReadFile(filepath.Join(c.group, name))
		lines := strings.Split(string(text), "\n")
		if i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "oom_kill ") }); i >= 0 {
			return lines[i]
		}
	}
	return "no control group"
}
