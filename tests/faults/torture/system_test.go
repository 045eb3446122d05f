//go:build peers

package torture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// systemCase is a broker on whole files whose system lacks or fails something for a while.
type systemCase struct {
	*runner
	pair
	note     string
	scene    *scene
	dir      string
	disk     *cluster.Disk // of a case with a power cut
	broker   *peers.Broker
	client   client
	padding  string                              // of appended records
	acked    map[protocol.TopicPartition][]int64 // offsets
	mayBegin map[protocol.TopicPartition]int64   // logs of which records are deleted: the highest offset that they may begin with
	rejected string                              // the last append that was rejected since rejections were looked at
}

// runSystemCase appends before, during and after a shortage or failure, kills the broker, and
// looks whether the next one serves everything that was acknowledged.
func (r *runner) runSystemCase(t *testing.T, p pair, dir string, random *rand.Rand) {
	c := &systemCase{runner: r, scene: r.scenes[random.Intn(len(r.scenes))], dir: dir, pair: p,
		acked: map[protocol.TopicPartition][]int64{}, mayBegin: map[protocol.TopicPartition]int64{}}
	unmount, err := c.mount()
	if errors.Is(err, errNotHere) {
		t.Skip("the case needs strace, or root for a file system of its own")
	}
	if err == nil {
		err = copyTree(c.scene.dir, c.dir)
	}
	outcome := outIdentical
	if err == nil {
		outcome, err = c.run(random)
	}
	if err != nil {
		outcome = outFailed
		if log, readErr := os.ReadFile(filepath.Join(c.dir, "broker.log")); readErr == nil {
			os.WriteFile(dir+".log", log, 0o644) // the directory may be unmounted
		}
	}
	if c.broker != nil {
		c.broker.Kill()
		c.broker.Close()
	}
	unmount()
	r.note(t, p, c.scene.name, &damage{pair: p, path: "whole files", note: c.note}, outcome, err)
	if err == nil && !*workdir.Keep {
		os.RemoveAll(dir)
	}
}

// mount gives the case a small file system of its own if it is to be filled or to lose power. Only root can.
func (c *systemCase) mount() (unmount func(), err error) {
	if c.file == powerCut {
		return c.mountDisk()
	}
	if !tools.Have("strace") && (strings.HasPrefix(c.damage, "failed ") || c.file != "system") {
		return nil, errNotHere
	}
	if !strings.HasSuffix(c.damage, " room") {
		return func() {}, nil
	}
	if err := os.MkdirAll(c.dir, 0o755); err != nil {
		return nil, err
	}
	if exec.Command("mount", "-t", "tmpfs", "-o", "size=192M", "tmpfs", c.dir).Run() != nil {
		return nil, errNotHere
	}
	return func() { exec.Command("umount", c.dir).Run() }, nil
}

func (c *systemCase) run(random *rand.Rand) (outcome string, err error) {
	config := brokerConfig(c.dir)
	options := peers.BrokerOptions{Dir: c.dir, Config: config}
	inject := func(calls, failure string) {
		config["log.flush.interval.messages"] = "2"
		options.Wrap = []string{"strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", "trace=" + calls,
			"-e", fmt.Sprintf("inject=%s:error=%s:when=%d+%d", calls, failure, 1+random.Intn(40), 1+random.Intn(5))}
	}
	attempt := c.appendThrough
	if c.file != "system" {
		maps.Copy(config, operationConfig)
		attempt = c.runOperation
	}
	if c.file == powerCut {
		config["barnabas.durable"] = pick(random, []string{"on", "auto"})
		attempt = c.cutPower
	}
	switch c.damage {
	case "no descriptors":
		options.Wrap = []string{"sh", "-c", `ulimit -n 160 && exec "$@"`, "sh"}
	case "failed syncs":
		inject("fsync,fdatasync", "EIO")
	case "failed writes":
		inject("pwrite64", "EIO")
	}
	c.broker, err = c.cache.StartBroker(peers.Barnabas, options)
	if err == nil {
		err = attempt(random)
	}
	if panicked.MatchString(c.log()) {
		return "", errors.New("the broker panicked")
	}
	outcome = outIdentical
	if (c.rejected != "" || err != nil) && (strings.HasPrefix(c.damage, "failed ") || c.file == "failed during") {
		if !strings.Contains(c.log(), "input/output error") {
			return "", fmt.Errorf("rejected without an I/O error in the log: %s %w", c.rejected, err)
		}
		outcome, err = outOffline, nil
	}
	if err != nil {
		return "", err
	}
	c.broker.Kill()
	c.broker.Close()
	if c.broker, err = startBroker(c.cache, c.dir); err != nil {
		return "", fmt.Errorf("the second start: %w", err)
	}
	v, err := readView(c.broker.Addr, c.scene.partitions())
	if err != nil {
		return "", err
	}
	return outcome, c.check(v)
}

func (c *systemCase) log() string {
	b, _ := os.ReadFile(filepath.Join(c.dir, "broker.log"))
	return string(b)
}

// appendThrough appends before, during and after what the case is about.
func (c *systemCase) appendThrough(random *rand.Rand) (err error) {
	if c.client, err = dial(c.broker.Addr); err != nil {
		return err
	}
	defer c.client.Close()
	if err := c.appendToAll(3); err != nil || strings.HasPrefix(c.damage, "failed ") {
		return errors.Join(err, c.appendToAll(10), c.healthy())
	}
	if c.rejected != "" {
		return fmt.Errorf("before the shortage: %s", c.rejected)
	}
	var over func() error
	if c.damage == "no descriptors" {
		over = c.takeDescriptors()
	} else if over, err = c.fill(); err != nil {
		return err
	}
	taken := c.damage == "no descriptors"
	for began := time.Now(); c.rejected == "" && time.Since(began) < waitTimeout && !(taken && time.Since(began) > 3*time.Second); {
		if err := c.appendToAll(1); err != nil {
			return err
		}
	}
	if taken != (c.rejected == "") {
		return fmt.Errorf("during the shortage: rejected: %q", c.rejected)
	}
	if err := errors.Join(c.healthy(), over()); err != nil {
		return err
	}
	return testkit.Poll(context.Background(), "recovery from the shortage", func() error {
		c.rejected = ""
		if err := c.appendToAll(1); err != nil {
			return testkit.Permanent(err)
		}
		if c.rejected != "" {
			return errors.New(c.rejected)
		}
		return testkit.Permanent(c.healthy())
	}, testkit.Within(waitTimeout), testkit.Every(100*time.Millisecond))
}

// appendToAll appends some records to each partition.
func (c *systemCase) appendToAll(rounds int) error {
	for range rounds {
		for _, tp := range c.scene.partitions() {
			if isInternal(tp) {
				continue
			}
			offset, code, err := c.client.produceOne(tp, c.padding)
			if err != nil {
				return fmt.Errorf("append to %v: %w", tp, err)
			}
			if code != 0 {
				c.rejected = fmt.Sprintf("%v: %v", tp, code)
				continue
			}
			c.acked[tp] = append(c.acked[tp], offset)
		}
	}
	return nil
}

// healthy checks that the administration port reports a problem if, and only if, appends are rejected.
func (c *systemCase) healthy() error {
	ready, err := askAdmin(c.dir, "/readyz")
	if err == nil && strings.Contains(ready, "degraded:") != (c.rejected != "") {
		err = fmt.Errorf("/readyz says %q; rejected: %q", ready, c.rejected)
	}
	return err
}

// takeDescriptors opens more connections than the broker may have files, and says nothing on them.
func (c *systemCase) takeDescriptors() (over func() error) {
	var conns []net.Conn
	for range 300 {
		if conn, err := net.DialTimeout("tcp", c.broker.Addr, time.Second); err == nil {
			conns = append(conns, conn)
		}
	}
	return func() error {
		for _, conn := range conns {
			conn.Close()
		}
		return nil
	}
}

// fill fills the file system of the case, up to a few megabytes if there is to be little room.
func (c *systemCase) fill() (over func() error, err error) {
	path := filepath.Join(c.dir, "filler")
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, block := int64(0), make([]byte, 1<<20)
	for err == nil {
		var n int
		n, err = f.Write(block)
		size += int64(n)
	}
	if c.damage == "little room" {
		if err := f.Truncate(size - 8<<20); err != nil {
			return nil, err
		}
		time.Sleep(1500 * time.Millisecond) // until the broker has looked
	}
	return func() error { return os.Remove(path) }, nil
}

// keyOf cuts the key out of a record as batchRecords renders it.
func keyOf(text string) string {
	fields := strings.SplitN(text, `"`, 3)
	if len(fields) < 3 {
		return ""
	}
	return fields[1]
}

// check finds records that were there or acknowledged and are not served now.
func (c *systemCase) check(v *view) error {
	const ours = "appended after the damage"
	for name, before := range c.scene.before.commits {
		if now := v.commits[name]; now != before {
			return fmt.Errorf("%s: %s, was %s", name, now, before)
		}
	}
	for _, tp := range c.scene.partitions() {
		before, now := c.scene.before.partitions[tp], v.partitions[tp]
		if now.code != 0 || now.start < before.start || now.start > max(before.start, c.mayBegin[tp]) || len(now.problems) > 0 {
			return fmt.Errorf("%v after the second start: %s, was %s", tp, now, before)
		}
		newest := map[string]int64{} // offset of each key, if the log may be compacted
		if c.file != "system" && (tp.Topic == "compacted" || isInternal(tp)) {
			for offset, text := range now.records {
				newest[keyOf(text)] = max(newest[keyOf(text)], offset)
			}
		}
		for offset, text := range before.records {
			if got, served := now.records[offset]; got != text && (served || (offset >= now.start && newest[keyOf(text)] <= offset)) {
				return fmt.Errorf("%v: offset %d is served as %.200q, was %.200q", tp, offset, got, text)
			}
		}
		for offset, text := range now.records {
			if offset >= before.end && !strings.Contains(text, ours) {
				return fmt.Errorf("%v: offset %d is served as %.200q, which was never written", tp, offset, text)
			}
		}
		for _, offset := range c.acked[tp] {
			if now.records[offset] == "" && newest[keyOfAppended] <= offset {
				return fmt.Errorf("%v: offset %d was acknowledged and is lost: %s", tp, offset, now)
			}
		}
	}
	return nil
}
