//go:build peers

// Package mirror runs two clusters, one the mirror of the other, under a light load and one fault after another.
//
// After each fault the load stops. All six replicas of each partition must then become equal byte for byte, and hold each acknowledged
// record once. The mirror may report a difference only after an unclean election. Records that a cluster gives up must be in the files
// that it has saved.
package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/batches"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

const (
	topic      = "orders"
	partitions = 4
)

// site is one of the clusters.
type site struct {
	*cluster.Cluster
	client *kgo.Client
}

// harness is a run. The sites change places with each failover and promotion.
type harness struct {
	t              *testing.T
	source, target *site
	random         *rand.Rand
	program, dir   string
	starts         [partitions]int64 // where the records of this round begin
	round          int
	saved          string // the directory for this round's records
	load           *load
	mayDiverge     bool
	rehearsed      [][]byte // the values that the target has acknowledged in this round, and must give up
	cutsPower      bool
}

var (
	durationFlag = flag.Duration("d", 0, "for how long new faults begin, instead of the test's own time")
	seedFlag     = flag.Int64("seed", 0, "of the faults; 0 takes a new one")
	onlyFlag     = flag.String("only", "", "only the faults whose names contain this")
)

func TestMirrorFaultsSample(t *testing.T) { testFaults(t, 25*time.Second, false) }

// testFaults injects faults for some time. They are no subtests, because each begins with what the last has left. With cutsPower,
// kills at the target and of single brokers of the source are power cuts.
func testFaults(t *testing.T, duration time.Duration, cutsPower bool) {
	options := cluster.Options{Brokers: 3, Controllers: 1, Faults: true, FileSystems: cutsPower, Config: map[string]string{
		"broker.session.timeout.ms": "4000", "broker.heartbeat.interval.ms": "500", "auto.create.topics.enable": "false"}}
	if cutsPower {
		// If all records were synced, a cut would take nothing from a log, and would not show whether a promotion syncs by itself.
		options.Config["barnabas.durable"] = "off"
	}
	if cluster.RanInNamespaces(t, options) {
		return
	}
	seed := cmp.Or(*seedFlag, 1+rand.Int63n(1e9))
	h := &harness{t: t, dir: workdir.New(t), cutsPower: cutsPower, random: rand.New(rand.NewSource(seed))}
	t.Logf("-seed %d, directory %s", seed, h.dir)
	h.source = h.startSite("a", options)
	h.target = h.startSite("b", options)
	h.program = h.source.Program
	if err := h.run(cmp.Or(*durationFlag, duration), *onlyFlag); err != nil {
		t.Fatalf("with -seed %d: %v", seed, err)
	}
}

func (h *harness) startSite(name string, options cluster.Options) *site {
	options.Dir, options.Random = filepath.Join(h.dir, name), h.random
	c := cluster.Start(h.t, options)
	client, err := kgo.NewClient(c.ClientOptions("check")...)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(client.Close)
	return &site{Cluster: c, client: client}
}

func (h *harness) run(duration time.Duration, only string) error {
	topicErr := h.source.CreateTopic(topic, partitions, nil)
	mirrorErr := h.create()
	if err := cmp.Or(topicErr, mirrorErr); err != nil {
		return err
	}
	chosen := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !strings.Contains(f.name, only) })
	if len(chosen) == 0 {
		return fmt.Errorf("there is no fault %q", only)
	}
	for began := time.Now(); time.Since(began) < duration; h.round++ {
		if h.round%len(chosen) == 0 {
			h.random.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
		}
		f := chosen[h.round%len(chosen)]
		h.t.Logf("%v: %s", time.Since(began).Round(time.Second), f.name)
		h.load, h.mayDiverge, h.saved = &load{round: h.round}, false, filepath.Join(h.dir, fmt.Sprint("saved-", h.round))
		h.rehearsed = nil
		h.load.start(h.source)
		h.pause()
		err := f.cause(h)
		h.load.stop()
		if err == nil {
			err = h.check()
		}
		if err != nil {
			state, _ := h.mirror("describe", "-o", "json")
			return fmt.Errorf("%w\n%s", err, state)
		}
	}
	h.t.Logf("%d faults", h.round)
	return nil
}

func (h *harness) pause() { time.Sleep(time.Duration(500+h.random.Intn(1500)) * time.Millisecond) }

func (h *harness) command(args ...string) *exec.Cmd {
	return exec.Command(h.program, slices.Concat([]string{"mirror", args[0], "m", "-b", strings.Join(h.target.Addresses(), ",")}, args[1:])...)
}

// mirror runs a command of `barnabas mirror` on the target.
func (h *harness) mirror(args ...string) (string, error) {
	out, err := h.command(args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("mirror %v: %w\n%s", args, err, out)
	}
	return string(out), err
}

// interruptAndRepeat kills a command at a random time, and runs it again.
func (h *harness) interruptAndRepeat(args ...string) error {
	if first := h.command(args...); first.Start() == nil {
		time.Sleep(time.Duration(h.random.Intn(200)) * time.Millisecond)
		first.Process.Kill()
		first.Wait()
	}
	_, err := h.mirror(args...)
	return err
}

func (h *harness) create(more ...string) error {
	_, err := h.mirror(append([]string{"create", topic, "--from", strings.Join(h.source.Addresses(), ","), "--refresh", "1s", "--replace", "-x"}, more...)...)
	return err
}

// read returns this round's batches by partition, and an error unless the replicas are equal.
func (h *harness) read(ctx context.Context, s *site) (logs [partitions][]byte, err error) {
	topics, err := s.Admin.ListTopics(ctx, topic)
	if err != nil {
		return logs, err
	}
	for p := range int32(partitions) {
		for i, n := range s.Nodes() {
			replica, err := batches.Read(ctx, s.client, n.ID, topics[topic], p, h.starts[p])
			if err != nil || (i > 0 && !bytes.Equal(replica, logs[p])) {
				return logs, fmt.Errorf("partition %d in %s has %d bytes on broker %d, and %d others before: %v", p, s.Dir, len(replica), n.ID, len(logs[p]), err)
			}
			logs[p] = replica
		}
	}
	return logs, nil
}

func (h *harness) check() error {
	sourceErr := h.source.WaitForReplicas()
	targetErr := h.target.WaitForReplicas()
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		return err
	}
	var logs [partitions][]byte
	var ends kadm.ListedOffsets
	var held [][]byte // by the target before it gave up records
	err := h.target.WaitFor("equal logs", func(ctx context.Context) (err error) {
		time.Sleep(250 * time.Millisecond)
		if ends, err = h.source.Admin.ListEndOffsets(ctx, topic); cmp.Or(err, ends.Error()) != nil {
			return cmp.Or(err, ends.Error())
		}
		state, stateErr := h.mirror("describe")
		copied, err := h.read(ctx, h.target)
		switch {
		case err != nil || stateErr != nil:
			return cmp.Or(err, stateErr)
		case strings.Contains(state, " failed-read-only ") && !h.mayDiverge:
			h.target.Fail(errors.New("the mirror has stopped without a reason"))
			return h.target.Err()
		case strings.Contains(state, " failed-read-only "):
			h.t.Log("   the mirror has reported the difference")
			held = append(held, copied[:]...)
			repairErr := h.interruptAndRepeat("undo", "--save-to", h.saved, "-x")
			return cmp.Or(repairErr, errors.New("it has just been repaired"))
		}
		if logs, err = h.read(ctx, h.source); err == nil && !reflect.DeepEqual(logs, copied) {
			err = errors.New("the target differs from the source, and does not say so")
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := h.checkRecords(bytes.Join(logs[:], nil), bytes.Join(held, nil)); err != nil {
		return err
	}
	var old kadm.Offsets
	for p := range int32(partitions) {
		old.AddOffset(topic, p, h.starts[p], -1)
		h.starts[p] = ends[topic][p].Offset
	}
	return h.source.WaitFor("the deletion of old records", func(ctx context.Context) error {
		_, err := h.source.Admin.DeleteRecords(ctx, old)
		return err
	})
}

func (h *harness) checkRecords(inLogs, held []byte) error {
	var saved []byte
	files, _ := filepath.Glob(filepath.Join(h.saved, "*", "*.log"))
	for _, name := range files {
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		saved = append(saved, content...)
	}
	for _, value := range h.rehearsed {
		if bytes.Contains(inLogs, value) || !bytes.Contains(saved, value) {
			return fmt.Errorf("the record %s of a rehearsal is still in the log, or was not saved", value)
		}
	}
	givenUp := 0
	for _, value := range h.load.acknowledged {
		switch count := bytes.Count(inLogs, value); {
		case count == 1:
		case count == 0 && bytes.Contains(saved, value) && !h.load.mustStay[string(value)]:
			givenUp++
		case !h.mayDiverge || (count == 0 && bytes.Contains(held, value)):
			return fmt.Errorf("the acknowledged record %s is %d times in the log", value, count)
		}
	}
	h.t.Logf("   all replicas are equal; %d records were acknowledged, %d of them given up and saved", len(h.load.acknowledged), givenUp)
	return nil
}
