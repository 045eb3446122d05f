// Command sizing measures what one broker of a cluster of three needs for each partition replica, group, offset, member and
// connection. docs/reference/performance.md has the figures. It measures no time, so the machine need not be quiet.
//
// It adds one kind of load after the other, and reads the broker's live memory after each: the heap that survives a garbage
// collection, and the stacks of its goroutines.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

// The size of the load, which is the example of the guide.
const (
	topics          = 400
	partitionsEach  = 10
	groups          = 1000
	topicsPerGroup  = 10
	membersPerGroup = 5
	connections     = 2000 // without TLS, and as many with TLS
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "sizing:", err)
		os.Exit(1)
	}
}

func run() error {
	dir, err := os.MkdirTemp("", "barnabas-sizing-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	c := &fixture{}
	defer c.close()
	if err := c.start(ctx, dir); err != nil {
		return err
	}
	before, err := liveMemory(c.admin)
	if err != nil {
		return err
	}
	fmt.Printf("%-28s %6.1f MB live\n", "empty broker", float64(before)/1e6)
	for _, step := range []struct {
		name  string
		count int
		add   func(context.Context) error
	}{
		{"partition replica", topics * partitionsEach, c.addPartitions},
		{"group", groups, c.addGroups},
		{"committed offset", groups * (topicsPerGroup*partitionsEach - 1), c.addOffsets},
		{"member", groups * membersPerGroup, c.addMembers},
		{"connection", connections, func(context.Context) error { return c.addConnections(false) }},
		{"connection with TLS", connections, func(context.Context) error { return c.addConnections(true) }},
	} {
		if err := step.add(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		// The broker closes the segments of idle partitions, and the memory that this frees would be missing from a later step.
		if err := c.writeToAll(ctx); err != nil {
			return err
		}
		after, err := liveMemory(c.admin)
		if err != nil {
			return err
		}
		fmt.Printf("%-28s %6.2f KB each of %d\n", step.name, float64(after-before)/1e3/float64(step.count), step.count)
		before = after
	}
	process, err := procfs.Read(c.measured.Pid)
	if err != nil {
		return err
	}
	fmt.Printf("%-28s %6.1f MB live, at most %.0f MB resident, %d open files\n", "all together",
		float64(before)/1e6, float64(process.PeakRSS)/1e6, process.OpenFiles)
	return printDiskUse(c)
}

// printDiskUse prints what an almost empty replica takes of the disk, and what a large one takes beside its batches.
func printDiskUse(c *fixture) error {
	small, inodes, smallErr := diskUse(filepath.Join(c.measured.DataDir, topicName(0)+"-0"))
	large, _, largeErr := diskUse(filepath.Join(c.measured.DataDir, connectionsTopic+"-0"))
	if err := errors.Join(smallErr, largeErr); err != nil {
		return err
	}
	fmt.Printf("%-28s %6.1f KB of disk, %d inodes\n", "almost empty replica", float64(small)/1e3, inodes)
	fmt.Printf("%-28s %6.3f bytes of disk for each byte of %.0f MB in batches\n", "large replica", float64(large)/float64(c.batchBytes), float64(c.batchBytes)/1e6)
	return nil
}

// diskUse returns the allocated bytes and the inodes of a directory with its files.
func diskUse(dir string) (bytes int64, inodes int, err error) {
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			bytes += info.Sys().(*syscall.Stat_t).Blocks * 512
			inodes++
		}
		return err
	})
	return bytes, inodes, err
}

var memoryLines = regexp.MustCompile(`(?m)^# (?:HeapAlloc|Stack) = (\d+)`)

// liveMemory returns the bytes of a broker's heap and stacks that are in use. It takes the lowest of several samples, because
// buffers in a pool survive one collection, and the broker may still be busy with the last requests.
func liveMemory(admin string) (int64, error) {
	var lowest int64
	for i := range 4 {
		time.Sleep(time.Second)
		response, err := http.Get("http://" + admin + "/debug/pprof/heap?gc=1&debug=1")
		if err != nil {
			return 0, err
		}
		profile, err := io.ReadAll(response.Body)
		response.Body.Close()
		_, statistics, _ := strings.Cut(string(profile), "# runtime.MemStats")
		lines := memoryLines.FindAllStringSubmatch(statistics, -1)
		if len(lines) != 2 {
			return 0, errors.Join(errors.New("the heap profile lacks the sizes of the heap and the stacks"), err)
		}
		heap, _ := strconv.ParseInt(lines[0][1], 10, 64)
		stacks, _ := strconv.ParseInt(lines[1][1], 10, 64)
		if i == 0 || heap+stacks < lowest {
			lowest = heap + stacks
		}
	}
	return lowest, nil
}
