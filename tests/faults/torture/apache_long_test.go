//go:build long

package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestTortureBesideApache fills Apache Kafka 3.9.2, damages many partitions of copies of its
// directories at once, and opens each copy with Apache and with ours, which takes over its
// metadata. What the two make of a partition is counted as equal, or as ours serving more
// or less.
func TestTortureBesideApache(t *testing.T) {
	testkit.DrawSeed(t, "seed")
	r, count := newRunner(t), cmp.Or(*caseCount, 60)
	scenes, err := r.apacheScenes()
	if err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewSource(r.seed))
	kinds := slices.DeleteFunc(pairs(r.seed, "", *onlyDamages), func(p pair) bool {
		return !slices.Contains([]string{"active .log", "older .log", ".index", ".timeindex", ".snapshot", "leader-epoch-checkpoint"}, p.file) ||
			(slices.Contains(nameDamages, p.damage) && p.damage != "missing")
	})
	next := 0
	for done, round := 0, 0; done < count; round++ {
		s := scenes[round%len(scenes)]
		n, err := r.compareRound(t, s, round, min(count-done, 12), kinds, &next, random)
		if err != nil {
			t.Fatal(err)
		}
		done += n
	}
	r.table.print(t.Output(), "as Apache", "more", "less", "no start", "other")
}

func apacheConfig(dir string) map[string]string {
	c := brokerConfig(dir)
	delete(c, "barnabas.admin.listener")
	delete(c, "barnabas.durable")
	return c
}

func (r *runner) startApache(dir string) (*peers.Broker, error) {
	return r.cache.StartBroker(peers.Apache39, peers.BrokerOptions{Dir: dir, Config: apacheConfig(dir)})
}

// apacheScenes are Apache's directories after kill -9 and after a clean stop.
func (r *runner) apacheScenes() ([]*scene, error) {
	work := filepath.Join(r.dir, "apache")
	b, err := r.startApache(work)
	if err != nil {
		return nil, err
	}
	defer func() { b.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 5*waitTimeout)
	defer cancel()
	if err := load(ctx, b.Addr); err != nil {
		return nil, err
	}
	if err := more(ctx, b.Addr); err != nil {
		return nil, err
	}
	b.Kill()
	killed := &scene{name: "killed", dir: filepath.Join(r.dir, "apache-killed")}
	clean := &scene{name: "clean", dir: filepath.Join(r.dir, "apache-clean"), clean: true}
	// With this file, StartBroker takes the directories as formatted.
	if err := os.MkdirAll(filepath.Join(work, "data"), 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(work, "data", "meta.properties"), nil, 0o644); err != nil {
		return nil, err
	}
	if err := copyTree(work, killed.dir, "a", "b", "data"); err != nil {
		return nil, err
	}
	if err := b.Start(); err != nil {
		return nil, err
	}
	if err := b.Stop(2 * waitTimeout); err != nil {
		return nil, err
	}
	if err := copyTree(work, clean.dir, "a", "b", "data"); err != nil {
		return nil, err
	}
	for _, s := range []*scene{killed, clean} {
		if s.truth, err = readTruths(s.dir); err != nil {
			return nil, err
		}
		for tp, t := range s.truth {
			if strings.HasPrefix(tp.Topic, "__") || strings.HasPrefix(tp.Topic, "doomed") || len(t.records) == 0 {
				delete(s.truth, tp)
			}
		}
		s.before = &view{partitions: map[protocol.TopicPartition]*served{}}
		for tp, t := range s.truth {
			s.before.partitions[tp] = &served{end: slices.Max(slices.Collect(maps.Keys(t.records))) + 1}
		}
	}
	return []*scene{clean, killed}, nil
}

// compareRound damages up to n partitions of one copy, each once.
func (r *runner) compareRound(t *testing.T, s *scene, round, n int, kinds []pair, next *int, random *rand.Rand) (done int, err error) {
	dir := filepath.Join(r.dir, fmt.Sprintf("round-%d", round))
	if err := copyTree(s.dir, filepath.Join(dir, "apache")); err != nil {
		return 0, err
	}
	left := *s
	left.truth = maps.Clone(s.truth)
	damages := map[protocol.TopicPartition]*damage{}
	for tries := 0; tries < 20*n && len(damages) < n && len(left.truth) > 1; tries++ {
		p := kinds[*next%len(kinds)]
		*next++
		d, err := inflict(&left, filepath.Join(dir, "apache"), p, random)
		if errors.Is(err, errNotHere) {
			continue
		}
		if err != nil {
			return 0, err
		}
		for tp := range d.from {
			damages[tp] = d
			delete(left.truth, tp)
		}
	}
	tps := slices.SortedFunc(maps.Keys(damages), func(a, b protocol.TopicPartition) int { return strings.Compare(a.String(), b.String()) })
	a := &apacheRound{runner: r, scene: s, dir: dir}
	var apache *view
	for {
		if apache, err = a.start(tps); err != nil {
			return done, err
		}
		if apache != nil {
			break
		}
		// A partition that keeps it from serving is taken out, and noted.
		guilty, err := a.guilty(tps)
		if err != nil {
			return done, err
		}
		for _, tp := range guilty {
			t.Logf("%s %v, %s %s (%s): Apache serves none of them: %s", s.name, tp, damages[tp].file, damages[tp].damage, damages[tp].note, a.reason)
			r.table.add(damages[tp].pair, "no start")
			done++
			if err := a.heal(filepath.Join(dir, "apache"), tp); err != nil {
				return done, err
			}
		}
		tps = slices.DeleteFunc(tps, func(tp protocol.TopicPartition) bool { return slices.Contains(guilty, tp) })
	}
	if err := copyTree(filepath.Join(dir, "apache"), filepath.Join(dir, "ours")); err != nil {
		return done, err
	}
	b, err := startBroker(r.cache, filepath.Join(dir, "ours"))
	if err != nil {
		return done, err
	}
	ours, err := settledView(b.Addr, tps)
	b.Kill()
	if err != nil {
		return done, err
	}
	for _, tp := range tps {
		d, a, o := damages[tp], apache.partitions[tp], ours.partitions[tp]
		verdict := compareServed(a, o)
		r.table.add(d.pair, verdict)
		done++
		t.Run(fmt.Sprintf("%d %v %s, %s", round, tp, d.file, d.damage), func(t *testing.T) {
			if verdict == "as Apache" {
				return
			}
			t.Logf("%s (%s): ours %s: %s; Apache %s", s.name, d.note, verdict, o, a)
			why := explain(d, s, tp, verdict, a, o)
			if why == "" {
				t.Fatal("the difference has no explanation")
			}
			t.Log(why)
		})
	}
	return done, nil
}

// apacheRound starts Apache on a directory of damaged partitions, or on some of them.
type apacheRound struct {
	*runner
	scene  *scene
	dir    string                    // apache is in it, the damaged copy
	reason string                    // why it did not serve the last time
	named  []protocol.TopicPartition // the partitions that its message named as the cause
}

// start starts Apache on a copy with these damaged partitions, the others whole, and
// returns what it serves of them. Without an error and a view Apache did not start, or one
// of them kept it from becoming the leader of others.
func (a *apacheRound) start(damaged []protocol.TopicPartition) (*view, error) {
	a.reason, a.named = "", nil
	tried := filepath.Join(a.dir, "tried")
	if err := os.RemoveAll(tried); err != nil {
		return nil, err
	}
	if err := copyTree(filepath.Join(a.dir, "apache"), tried); err != nil {
		return nil, err
	}
	for tp := range a.scene.truth {
		if !slices.Contains(damaged, tp) {
			if err := a.heal(tried, tp); err != nil {
				return nil, err
			}
		}
	}
	b, err := a.startApache(tried)
	if err != nil {
		if b == nil || b.Process == nil {
			return nil, err
		}
		a.reason = firstLine(err.Error())
		log, err := os.ReadFile(filepath.Join(tried, "broker.log"))
		if err != nil {
			return nil, err
		}
		for _, tp := range damaged {
			if namedByError(string(log), filepath.Join(tried, a.scene.truth[tp].dir)) {
				a.named = append(a.named, tp)
			}
		}
		return nil, nil
	}
	defer b.Kill()
	v, err := settledView(b.Addr, damaged)
	if err != nil {
		return nil, err
	}
	leaderless := 0
	for tp, p := range v.partitions {
		if p.isSettling() {
			leaderless++
		} else if p.code != 0 {
			a.named = append(a.named, tp)
		}
	}
	if leaderless == 0 {
		return v, nil
	}
	a.reason = fmt.Sprintf("%d of %d have no leader", leaderless, len(damaged))
	return nil, nil
}

// heal puts a partition back as it was.
func (a *apacheRound) heal(in string, tp protocol.TopicPartition) error {
	dir := a.scene.truth[tp].dir
	if err := os.RemoveAll(filepath.Join(in, dir)); err != nil {
		return err
	}
	return copyTree(filepath.Join(a.scene.dir, dir), filepath.Join(in, dir))
}

// guilty are partitions that keep Apache from serving: those that it named, or one that is
// found by starting it on fewer of them.
func (a *apacheRound) guilty(tps []protocol.TopicPartition) ([]protocol.TopicPartition, error) {
	if len(a.named) > 0 {
		return a.named, nil
	}
	if len(tps) == 0 {
		return nil, fmt.Errorf("apache: it does not serve an undamaged copy: %s", a.reason)
	}
	reason := a.reason
	starts, fails := 0, len(tps) // it serves so many of the first, and not so many
	for starts+1 < fails {
		middle := (starts + fails) / 2
		v, err := a.start(tps[:middle])
		if err != nil {
			return nil, err
		}
		if v == nil {
			fails, reason = middle, a.reason
		} else {
			starts = middle
		}
	}
	a.reason = reason
	return tps[starts:fails], nil
}

// namedByError says whether an error in Apache's log names a partition's directory.
func namedByError(log, dir string) bool {
	for line := range strings.Lines(log) {
		// Of an index that is missing it says so as of an error, and makes one.
		if strings.Contains(line, "ERROR") && strings.Contains(line, dir+"/") && !strings.Contains(line, "Could not find offset index") {
			return true
		}
	}
	return false
}

// firstLine is the first line of a log that reports an error, or an exception if there is one.
func firstLine(text string) string {
	for _, word := range []string{"Exception", ""} {
		for line := range strings.Lines(text) {
			if strings.Contains(line, "ERROR") && strings.Contains(line, word) {
				return strings.TrimSpace(line)
			}
		}
	}
	return text[:min(len(text), 300)]
}

// settledView waits until all partitions have their leaders.
// After a timeout it returns the last view, because damage can leave a partition without a leader.
func settledView(addr string, tps []protocol.TopicPartition) (v *view, err error) {
	_ = testkit.Poll(context.Background(), "all leaders", func() bool {
		v, err = readView(addr, tps)
		if err != nil {
			return false
		}
		for _, p := range v.partitions {
			if p.isSettling() {
				return false
			}
		}
		return true
	}, testkit.Within(30*time.Second), testkit.Every(200*time.Millisecond))
	return v, err
}

// isSettling says whether the partition has no leader, as for a moment after a start.
func (p *served) isSettling() bool {
	return p.code == protocol.ErrUnknownTopicOrPartition || p.code == protocol.ErrNotLeaderOrFollower || p.code == protocol.ErrLeaderNotAvailable
}

func (p *served) String() string {
	text := fmt.Sprintf("%d records from %d to %d", len(p.records), p.start, p.end)
	if p.code != 0 {
		text = p.code.Error()
	}
	if len(p.problems) > 0 {
		text += fmt.Sprintf(", at %d %.100s", p.problems[0].offset, p.problems[0].what)
	}
	return text
}

// compareServed says how what ours serves relates to what Apache does.
func compareServed(apache, ours *served) string {
	more, less := 0, 0
	for offset, text := range ours.records {
		if apache.records[offset] != text {
			more++
		}
	}
	for offset, text := range apache.records {
		if ours.records[offset] != text {
			less++
		}
	}
	switch {
	case more > 0 && less == 0:
		return "more"
	case less > 0 && more == 0:
		return "less"
	case more > 0 || (apache.code == 0) != (ours.code == 0) || len(apache.problems) > 0 != (len(ours.problems) > 0) || apache.end != ours.end:
		return "other"
	}
	return "as Apache"
}
