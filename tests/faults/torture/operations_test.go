//go:build peers

package torture

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// operations are started before the broker is killed, or its disk fails, in the middle of them.
// Appends continue while they run.
var operations = map[string]func(c *systemCase, ctx context.Context, admin *kadm.Client) error{
	"rolls":         func(*systemCase, context.Context, *kadm.Client) error { return nil }, // the appends do that
	"compaction":    (*systemCase).compact,
	"retention":     (*systemCase).retain,
	"DeleteRecords": (*systemCase).deleteRecords,
	"moves":         (*systemCase).move,
}

// operationConfig has the broker do soon what it does in minutes otherwise.
var operationConfig = map[string]string{
	"log.cleaner.enable":                            "true",
	"log.cleaner.backoff.ms":                        "50",
	"log.retention.check.interval.ms":               "200",
	"log.segment.delete.delay.ms":                   "100",
	"log.flush.start.offset.checkpoint.interval.ms": "300",
}

func (c *systemCase) compact(ctx context.Context, admin *kadm.Client) error {
	_, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "min.cleanable.dirty.ratio", Value: kadm.StringPtr("0.001")}}, "compacted")
	return err
}

// retainedBytes is more than a case appends to a partition.
const retainedBytes = 40_000

func (c *systemCase) retain(ctx context.Context, admin *kadm.Client) error {
	topics := []string{"plain", "codec-none", "codec-gzip", "trimmed"}
	for _, topic := range topics {
		for partition := range int32(2) {
			tp := protocol.TopicPartition{Topic: topic, Partition: partition}
			if before := c.scene.before.partitions[tp]; before != nil {
				c.mayBegin[tp] = before.end
			}
		}
	}
	_, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.bytes", Value: kadm.StringPtr(strconv.Itoa(retainedBytes))}}, topics...)
	return err
}

func (c *systemCase) deleteRecords(ctx context.Context, admin *kadm.Client) error {
	var offsets kadm.Offsets
	for tp, before := range c.scene.before.partitions {
		if strings.HasPrefix(tp.Topic, "codec-") || tp.Topic == "trimmed" {
			c.mayBegin[tp] = before.start + (before.end-before.start)*2/3
			offsets.AddOffset(tp.Topic, tp.Partition, c.mayBegin[tp], -1)
		}
	}
	_, err := admin.DeleteRecords(ctx, offsets)
	return err
}

func (c *systemCase) move(ctx context.Context, admin *kadm.Client) error {
	var moves kadm.AlterReplicaLogDirsReq
	for tp, t := range c.scene.truth {
		if tp.Partition == 0 && !isInternal(tp) {
			other := filepath.Join(c.dir, map[byte]string{'a': "b", 'b': "a"}[t.dir[0]])
			var set kadm.TopicsSet
			set.Add(tp.Topic, tp.Partition)
			moves.Add(other, set)
		}
	}
	_, err := admin.AlterAllReplicaLogDirs(ctx, moves)
	return err
}

// disturbance is what happens to a system call.
type disturbance struct{ calls, what string }

var disturbances = map[string][]disturbance{
	"killed during": {{"pwrite64,fsync,fdatasync,ftruncate,openat,/^(rename|unlink|mkdir|rmdir)", "signal=KILL"}},
	"failed during": {
		{"pwrite64,fsync,fdatasync,ftruncate,/^(rename|unlink|mkdir|rmdir)", "error=EIO"},
		{"pwrite64,/^(rename|mkdir)", "error=ENOSPC"},
		{"openat", "error=EMFILE"},
	},
}

// runOperation disturbs the broker while it changes its logs' files.
func (c *systemCase) runOperation(random *rand.Rand) error {
	var err error
	if c.client, err = dial(c.broker.Addr); err != nil {
		return err
	}
	defer c.client.Close()
	d := pick(random, disturbances[c.pair.file])
	first := 1 + random.Intn(4<<random.Intn(7)) // often early: threads count each for itself
	c.note = fmt.Sprintf("%s at call %d of a thread", d.what, first)
	when := strconv.Itoa(first)
	if c.pair.file == "failed during" {
		when += fmt.Sprintf("..%d", first+random.Intn(4))
	}
	detach, err := disturb(c.broker.Pid, d, when)
	if err != nil {
		return err
	}
	defer detach()
	err = c.operate(random)
	detach()
	if c.pair.file == "killed during" {
		select {
		case <-c.broker.Done():
			err = nil
		case <-time.After(time.Second):
			c.note += ", and it did not come"
		}
		return err
	}
	if err != nil {
		return err
	}
	// After a timeout, the result is that of the last health check.
	_ = testkit.Poll(context.Background(), "successful appends", func() bool {
		c.rejected = ""
		if err = c.appendToAll(1); err != nil {
			return true
		}
		err = c.healthy()
		return err == nil && (c.rejected == "" || d.what == "error=EIO")
	}, testkit.Within(waitTimeout), testkit.Every(200*time.Millisecond))
	return err
}

// operate starts the operation and appends until it should be over, or the broker is.
func (c *systemCase) operate(random *rand.Rand) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	go func() {
		select {
		case <-c.broker.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	admin, err := kgo.NewClient(kgo.SeedBrokers(c.broker.Addr))
	if err != nil {
		return err
	}
	defer admin.Close()
	if err := operations[c.pair.damage](c, ctx, kadm.NewClient(admin)); err != nil {
		return err
	}
	c.padding = strings.Repeat(".", 1000+random.Intn(1000))
	defer func() { c.padding = "" }()
	rounds := 0
	defer func() { c.note += fmt.Sprintf(", after %d rounds", rounds) }()
	for n := range 15 {
		if err := c.appendToAll(1); err != nil {
			return err
		}
		rounds = n + 1
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}

// disturb has something happen to system calls of a process, until it is called off.
func disturb(pid int, d disturbance, when string) (detach func(), err error) {
	cmd := exec.Command("strace", "-f", "-p", strconv.Itoa(pid), "-e", "trace="+d.calls, "-e", "inject="+d.calls+":"+d.what+":when="+when)
	out, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(out)
	attached := lines.Scan() && strings.Contains(lines.Text(), "attached")
	first := lines.Text()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines.Scan() {
		}
		cmd.Wait()
	}()
	go func() {
		for !isZombie(pid) {
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
		time.Sleep(time.Second)
		cmd.Process.Kill() // strace may wait for ever for other threads of a process that has ended
	}()
	detach = func() {
		cmd.Process.Signal(syscall.SIGTERM)
		<-done
	}
	if !attached {
		detach()
		return nil, errors.New("strace: " + first)
	}
	return detach, nil
}

// isZombie says whether a process has ended and its parent cannot know yet.
func isZombie(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, state, _ := strings.Cut(string(stat), ") ")
	return err == nil && strings.HasPrefix(state, "Z")
}
