package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// withSyncDelay returns a command line whose syncs take longer by -sync-delay.
func (b *clusterBench) withSyncDelay(command ...string) ([]string, error) {
	if b.syncDelay == 0 {
		return command, nil
	}
	wrap, err := b.cache.SlowSyncs(b.syncDelay)
	return append(wrap, command...), err
}

// measureDisk adds what one writer gets from the disk of the brokers, and returns the time of a small synced write after a pause.
// That is what a light load meets: a virtual disk that has been idle for 10 ms can take several times as long as a busy one.
func (b *clusterBench) measureDisk(name string) (afterPause time.Duration, err error) {
	program, err := b.cache.Program(floorSource)
	if err != nil {
		return 0, err
	}
	line, err := b.withSyncDelay(program, "-disk", (b.measure / 4).String(), filepath.Join(b.dir, "disk"))
	if err != nil {
		return 0, err
	}
	syscall.Sync()
	b.table.idle.begin()
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return 0, err
	}
	var small time.Duration
	var rate float64
	if _, err := fmt.Sscan(string(out), &small, &afterPause, &rate); err != nil {
		return 0, err
	}
	b.add(name+": 4 KB, p50", "ms", ms(small))
	b.add(name+": 4 KB after a pause, p50", "ms", ms(afterPause))
	b.add(name+": 4 MB", "MB/s", rate/1e6)
	return afterPause, nil
}

func writeName(roundTrip time.Duration) string { return fmt.Sprint("write-", roundTrip) }

// writeScenario compares a write to three replicas with the least that it can take: the round trip from the client to the
// leader, the one between the nodes, and one sync. Between nodes on loopback, the round trip counts as zero.
func writeScenario(name string, betweenNodes time.Duration) clusterScenario {
	return clusterScenario{name, "a light load with acks=all, beside round trip + sync", func(ctx context.Context, b *clusterBench) error {
		topic, err := b.topic(ctx, 0, 1)
		if err != nil {
			return err
		}
		write, done, err := b.writer(ctx, topic, 1)
		if err != nil {
			return err
		}
		defer done()
		sync, err := b.measureDisk(name + ": the disk alone")
		if err != nil {
			return err
		}
		b.table.idle.begin()
		toLeader, err := medianTime(b.measure/2, func() error { return b.metadata.Ping(ctx) })
		if err != nil {
			return err
		}
		took, err := medianTime(2*b.measure, func() error {
			_, _, err := write()
			return err
		})
		if err != nil {
			return err
		}
		b.add(name+": round trip", "ms", ms(toLeader+betweenNodes))
		b.add(name+": p50", "ms", ms(took))
		b.add(name+": p50 / (round trip + sync)", "times", float64(took)/float64(toLeader+betweenNodes+sync))
		return b.deleteTopic(ctx, topic)
	}}
}

// medianTime repeats a call for some time, with pauses in which the brokers become idle.
func medianTime(length time.Duration, call func() error) (time.Duration, error) {
	var times []time.Duration
	for end := time.Now().Add(length); len(times) == 0 || time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		began := time.Now()
		if err := call(); err != nil {
			return 0, err
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}
