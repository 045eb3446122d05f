//go:build nodesim

package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// runMirror follows docs/guides/second-site.md. A failover loses only the records behind the ends that it prints, and the failback
// saves those. The failback loses nothing, and the group skips no record at either switch.
func runMirror(w *world) {
	east, west := w.east, w.west
	g := east.createTopic("mirrored").newGroup(oneIn(2))
	west.command("mirror create east mirrored --group mirrored --refresh 2s --execute --from "+east.bootstrap(), "exists")
	g.work(between(5*time.Second, oneOf(15*time.Second, 70*time.Second)), false)
	w.await("the copy", func() error { return g.checkCopied(west) })

	w.note("FAULT the sites are separated")
	reconnect := w.network.addRule(oneOf(drop, reject), func(l *link) bool { return !l.isInsideSite() && subnetOf(l.from) != 0 })
	g.work(rand.N(3*time.Second), false)
	west.command("mirror failover east --execute")
	lost := g.failOver(west)
	w.count("failovers")
	g.work(between(3*time.Second, 10*time.Second), false)
	reconnect()

	reverse := "mirror create west mirrored --group mirrored --refresh 2s --reverse --save-to lost --save-in-clear --execute --from " + west.bootstrap()
	replace := ""
	w.await("the reverse mirror", func() error {
		time.Sleep(time.Second)
		output, err := east.tryCommand(reverse + replace)
		if strings.Contains(output, "--replace") {
			replace = " --replace"
		}
		return err
	})
	w.awaitAbandonedRequests(reverse)
	g.checkSaved(lost)
	g.work(rand.N(5*time.Second), false)
	const promote, uncopied = "mirror promote west --still 1s --execute", "no offset of the source is known"
	output := east.command(promote, uncopied)
	if strings.Contains(output, uncopied) { // the failover came before any offset was copied
		if len(g.committed) > 0 {
			w.fail("the group has committed at the source since the failover: %s", output)
		}
		output = east.command(promote + " --accept mirrored")
	}
	if strings.Contains(output, "it is in use here") {
		clear(g.committed) // east still has a member that could not leave, so the group keeps its old offsets
	}
	east.command("mirror delete west", "does not exist")
	west.command("mirror delete east", "does not exist")
	w.count("failbacks")
	g.site = east
	g.finish(false)
}

// checkCopied returns nil if the leaders of the other site have reached the known ends.
func (t *topic) checkCopied(to *site) error {
	copied := to.image().Topic(t.name)
	if copied == nil {
		return errors.New("the topic is missing")
	}
	for partition := range t.world.Partitions {
		leader := copied.Partitions[partition].Leader
		if leader < 0 {
			return errors.New("a partition has no leader")
		}
		if _, err := to.machine(leader).newProbe().readAll(t.name, partition, t.end(partition)); err != nil {
			return err
		}
	}
	return nil
}

// failOver moves the model to the other site, and returns the records that the failover has given up.
func (g *group) failOver(to *site) map[position]*write {
	var report struct {
		Topics []struct {
			Ends []struct {
				Partition int32
				Offset    int64
			}
		}
	}
	output := to.command("mirror failover east --output json")
	if err := json.NewDecoder(strings.NewReader(output[max(0, strings.Index(output, "{")):])).Decode(&report); err != nil || len(report.Topics) != 1 {
		g.world.fail("the report of the failover: %v: %s", err, output)
	}
	lost := map[position]*write{}
	for _, end := range report.Topics[0].Ends {
		for at, each := range g.log {
			if at.partition == end.Partition && at.offset >= end.Offset {
				lost[at] = each // it keeps its copy, so it must not return
				delete(g.log, at)
				delete(g.processed, at)
			}
		}
	}
	clear(g.committed) // work may be repeated
	g.site = to
	return lost
}

// checkSaved looks for the records in the files of --save-to, which are on the real disk.
func (t *topic) checkSaved(lost map[position]*write) {
	for partition := range t.world.Partitions {
		paths, err := filepath.Glob(fmt.Sprintf("lost/%s-%d.*/*.log", t.name, partition))
		t.world.must(err)
		for _, path := range paths {
			batches, err := os.ReadFile(path)
			t.world.must(err)
			saved, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Partition: partition},
				&kmsg.FetchResponseTopicPartition{Partition: partition, RecordBatches: batches}, kgo.DefaultDecompressor(), nil)
			for _, r := range saved.Records {
				if lost[positionOf(r)] == t.writeOf(r) {
					t.world.count("saved records")
					delete(lost, positionOf(r))
				}
			}
		}
	}
	for at, each := range lost {
		t.world.fail("the failback has not saved write %d of %s %v", each.id, t.name, at)
	}
}
