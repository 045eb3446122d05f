//go:build peers

package torture

import (
	"errors"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// How cases end.
const (
	outIdentical  = "identical"
	outTailCut    = "tail cut"
	outUnreadable = "unreadable"
	outHole       = "hole"
	outAside      = "set aside"
	outOffline    = "offline"
	outRejected   = "start rejected"
	outChanged    = "explained"
	outFailed     = "FAILED"
)

// runCase damages one copy and looks what becomes of it.
func (r *runner) runCase(t *testing.T, i int, p pair) {
	random := rand.New(rand.NewSource(r.seed*1_000_003 + int64(i)))
	dir := filepath.Join(r.dir, fmt.Sprintf("case-%d", i))
	if slices.Contains([]string{"system", "killed during", "failed during", powerCut}, p.file) {
		r.runSystemCase(t, p, dir, random)
		return
	}
	var d *damage
	var s *scene
	var mode string
	var noted bool
	for range 20 {
		s = r.scenes[random.Intn(len(r.scenes))]
		mode, noted = s.name, true
		os.RemoveAll(dir)
		err := copyTree(s.dir, dir)
		if err == nil && random.Intn(3) == 0 && p.file != ".barnabas-progress" {
			mode, noted = mode+", without our own file", false
			for _, d := range []string{"a", "b"} {
				os.Remove(filepath.Join(dir, d, ".barnabas-progress"))
			}
		}
		if err == nil {
			d, err = inflict(s, dir, p, random)
		}
		if errors.Is(err, errNotHere) {
			continue
		}
		if err != nil {
			t.Fatalf("damage (%s): %v", mode, err)
		}
		break
	}
	if d == nil || d.path == "" {
		t.Skip(errNotHere)
	}
	c := &caseRun{runner: r, scene: s, dir: dir, damage: d, noted: noted}
	outcome, err := c.run()
	if err != nil {
		outcome = outFailed
	}
	r.note(t, p, mode, d, outcome, err)
	if err == nil && !*workdir.Keep {
		os.RemoveAll(dir)
	}
}

// note reports the outcome of a case, and adds it to the table.
func (r *runner) note(t *testing.T, p pair, mode string, d *damage, outcome string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.table.add(p, outcome)
	if err != nil {
		t.Errorf("%s; %s; %s: %v", mode, d.path, d.note, err)
	} else {
		t.Logf("%s; %s; %s: %s", mode, d.path, d.note, outcome)
	}
}

type caseRun struct {
	*runner
	scene  *scene
	dir    string
	damage *damage
	noted  bool // our own file is there, which says where logs ended before a kill
	worst  string
}

var panicked = regexp.MustCompile(`(?m)^panic:|^goroutine \d+ \[|^fatal error:|DATA RACE|runtime error`)

func (c *caseRun) run() (outcome string, err error) {
	b, err := startBroker(c.cache, c.dir)
	log := c.brokerLog()
	if panicked.MatchString(log) {
		return "", errors.New("the broker panicked")
	}
	if err != nil {
		return c.checkFailedStart(b, err, log)
	}
	defer func() { b.Close() }()
	first, err := readView(b.Addr, c.scene.partitions())
	if err != nil {
		return "", err
	}
	if err := c.judge(first); err != nil {
		return "", err
	}
	if err := c.scene.checkSettings(b.Addr); err != nil {
		return "", err
	}
	if err := checkHealth(c.dir, first); err != nil {
		return "", err
	}
	expected, err := c.appendSome(b.Addr, first)
	if err != nil || expected == nil {
		return c.worst, err
	}
	if err := b.Stop(waitTimeout); err != nil {
		return "", err
	}
	if err := b.Start(); err != nil {
		return "", fmt.Errorf("the second start: %w", err)
	}
	second, err := readView(b.Addr, c.scene.partitions())
	if err != nil {
		return "", err
	}
	if panicked.MatchString(c.brokerLog()) {
		return "", errors.New("the broker panicked")
	}
	if err := c.scene.checkSettings(b.Addr); err != nil {
		return "", fmt.Errorf("after the second start: %w", err)
	}
	err = c.sameViews(expected, second)
	return c.worst, err
}

func (c *caseRun) brokerLog() string {
	b, _ := os.ReadFile(filepath.Join(c.dir, "broker.log"))
	return string(b)
}

// checkFailedStart examines a start that failed.
func (c *caseRun) checkFailedStart(b *peers.Broker, startErr error, log string) (string, error) {
	if b == nil || b.Process == nil {
		return "", startErr
	}
	var exit *exec.ExitError
	if !errors.As(b.Err(), &exit) || exit.ExitCode() != 1 {
		return "", fmt.Errorf("the start failed, but not with exit code 1: %w", startErr)
	}
	if !c.damage.failsStart {
		return "", fmt.Errorf("the start was rejected: %s", lastLine(log))
	}
	if !c.named(lastLine(log)) {
		return "", fmt.Errorf("the start was rejected without the file's name: %s", lastLine(log))
	}
	return outRejected, nil
}

func lastLine(log string) string {
	lines := strings.Split(strings.TrimSpace(log), "\n")
	return lines[len(lines)-1]
}

// named says whether a text names the damaged file, or the directory it is in.
func (c *caseRun) named(text string) bool {
	for path := c.damage.path; path != "." && path != "a" && path != "b"; path = filepath.Dir(path) {
		if strings.Contains(text, filepath.Join(c.dir, path)) {
			return true
		}
	}
	return strings.Contains(text, filepath.Join(c.dir, c.damage.path)) || c.damage.dirNamed(text, c.dir)
}

func (d *damage) dirNamed(text, dir string) bool {
	base := filepath.Base(d.path)
	if base == "meta.properties" && strings.Contains(text, base) {
		return true // the two disagree, and it is unknown which is right
	}
	return (base == "meta.properties" || base == ".lock") && strings.Contains(text, filepath.Join(dir, filepath.Dir(d.path)))
}

var order = []string{outIdentical, outChanged, outTailCut, outUnreadable, outHole, outAside, outOffline}

func (c *caseRun) outcome(o string) {
	if c.worst == "" || slices.Index(order, o) > slices.Index(order, c.worst) {
		c.worst = o
	}
}

// judge holds what is served against what was.
func (c *caseRun) judge(v *view) error {
	c.outcome(outIdentical)
	for _, tp := range c.scene.partitions() {
		before, now, t := c.scene.before.partitions[tp], v.partitions[tp], c.scene.truth[tp]
		from, mayChange := c.damage.from[tp]
		switch {
		case mayChange:
			if err := c.judgeDamaged(tp, before, now, t, from); err != nil {
				return fmt.Errorf("%v: %w", tp, err)
			}
		case c.damage.offline != "" && t.dir[:1] == c.damage.offline && now.code == protocol.ErrKafkaStorageError:
			if !c.loggedFor(filepath.Join(c.dir, c.damage.offline)) {
				return fmt.Errorf("%v is offline, and no line in the log says that %s is", tp, c.damage.offline)
			}
			c.outcome(outOffline)
		case c.damage.startsMay && t.dir[:1] == c.damage.dirMay && now.code == 0 && now.start < before.start:
			if err := c.judgeStart(now, t); err != nil {
				return fmt.Errorf("%v: %w", tp, err)
			}
			c.outcome(outChanged)
		default:
			if err := samePartition(before, c.withoutMarkers(now, before.end)); err != nil {
				return fmt.Errorf("%v, which was not damaged: %w", tp, err)
			}
		}
	}
	for name, before := range c.scene.before.commits {
		if now := v.commits[name]; now != before && !c.offsetsMay() {
			return fmt.Errorf("%s: %s, was %s", name, now, before)
		}
	}
	return nil
}

// offsetsMay says whether committed offsets and transactions may have been hit.
func (c *caseRun) offsetsMay() bool {
	for tp := range c.damage.from {
		if isInternal(tp) {
			return true
		}
	}
	return c.damage.offline != "" || c.damage.startsMay
}

// isInternal says whether coordinators write to the partition, and clients cannot.
func isInternal(tp protocol.TopicPartition) bool { return strings.HasPrefix(tp.Topic, "__") }

// judgeStart allows a log start offset that has fallen, with the records that belong there.
func (c *caseRun) judgeStart(now *served, t *truth) error {
	for offset, text := range now.records {
		if t.records[offset] != text {
			return fmt.Errorf("offset %d is served as %.200q, was %.200q", offset, text, t.records[offset])
		}
	}
	for offset := range t.records {
		if _, ok := now.records[offset]; !ok && offset >= now.start && offset < now.end {
			return fmt.Errorf("offset %d is not served", offset)
		}
	}
	return nil
}

func (c *caseRun) judgeDamaged(tp protocol.TopicPartition, before, now *served, t *truth, from int64) error {
	if now.code != 0 {
		if now.code != protocol.ErrKafkaStorageError && now.code != protocol.ErrNotLeaderOrFollower && now.code != protocol.ErrLeaderNotAvailable {
			return fmt.Errorf("offline with %v", now.code)
		}
		if !c.loggedFor(tp.String()) {
			return errors.New("offline, and no line in the log names it")
		}
		c.outcome(outOffline)
		return nil
	}
	hasOtherID := c.damage.pair == pair{file: "partition.metadata", damage: "other's file"}
	if hasOtherID && now.end == 0 && before.end > 0 && strings.Contains(c.brokerLog(), "is different or unreadable topic="+tp.Topic) {
		c.outcome(outAside) // a log of another topic id
		return nil
	}
	stopped := never // where a consumer comes no further
	for _, p := range now.problems {
		stopped = min(stopped, p.offset)
	}
	for offset := range before.records {
		if offset >= stopped && offset < from {
			return fmt.Errorf("offset %d cannot be read, from %d on: %s; the damage begins at %d", offset, stopped, now.problems[0].what, from)
		}
	}
	for offset, text := range now.records {
		if was := t.records[offset]; was != text {
			// Without its last records a coordinator finishes what it was doing once more.
			again := isInternal(tp) && was == "" && offset >= from
			if again || c.damage.foreign || (c.damage.swapped && known(t, text)) {
				c.outcome(outChanged)
				continue
			}
			return fmt.Errorf("offset %d is served as %.200q, was %.200q", offset, text, was)
		}
	}
	for offset, first := range now.probes {
		was, ok := t.records[offset]
		if ok && first > offset && now.records[offset] == was && offset >= now.start {
			return fmt.Errorf("a fetch at offset %d begins with offset %d: it is passed over", offset, first)
		}
	}
	lost, lastServed := never, int64(-1)
	for offset := range t.records {
		_, ok := now.records[offset]
		switch {
		case offset < before.start || offset >= before.end:
		case ok:
			lastServed = max(lastServed, offset)
		case offset < from:
			return fmt.Errorf("offset %d is lost (the log is from %d to %d now); the damage begins at %d", offset, now.start, now.end, from)
		default:
			lost = min(lost, offset)
		}
	}
	switch {
	case stopped != never:
		c.outcome(outUnreadable)
	case lost < lastServed:
		c.outcome(outHole)
	case lost != never && (c.damage.swapped || c.damage.foreign):
		c.outcome(outChanged)
	case lost != never:
		c.outcome(outTailCut)
		// After a kill nothing may know that there was a file or, without our own, what was in it.
		unknown := c.damage.damage == "missing" || (!c.noted && (c.damage.damage == "empty" || c.damage.damage == "truncate"))
		if !c.loggedFor(tp.String()) && (c.scene.clean || !unknown) {
			return errors.New("its tail was cut, and no line in the log names it")
		}
	case now.start != before.start || now.end != before.end:
		c.outcome(outChanged)
	}
	return nil
}

// known says whether some record of the partition reads so.
func known(t *truth, text string) bool {
	for _, was := range t.records {
		if was == text {
			return true
		}
	}
	return false
}

// loggedFor says whether a warning or error names a partition or directory.
func (c *caseRun) loggedFor(name string) bool {
	asFields := name
	if tp, ok := parsePartition(name); ok {
		asFields = fmt.Sprintf("topic=%s partition=%d", tp.Topic, tp.Partition)
	}
	for line := range strings.Lines(c.brokerLog()) {
		if (strings.Contains(line, "WARN") || strings.Contains(line, "ERROR")) && (strings.Contains(line, name) || strings.Contains(line, asFields)) {
			return true
		}
	}
	return false
}

// appendSome appends a record to each damaged partition and to one that is not, and
// returns what must be served from now on; nothing if the directory has gone offline.
func (c *caseRun) appendSome(addr string, v *view) (*view, error) {
	client, err := dial(addr)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	healthy := true
	for _, tp := range c.scene.partitions() {
		p := v.partitions[tp]
		_, damaged := c.damage.from[tp]
		if p.code != 0 || isInternal(tp) || (!damaged && !healthy) {
			continue
		}
		if !damaged {
			healthy = false
		}
		offset, code, err := client.produceOne(tp, "")
		if err != nil {
			return nil, err
		}
		if c.mayBeOffline(code) {
			c.outcome(outOffline)
			return nil, nil
		}
		if code != 0 {
			return nil, fmt.Errorf("append to %v: %v", tp, code)
		}
		if offset != p.end {
			return nil, fmt.Errorf("a record appended to %v got offset %d; the log ended at %d", tp, offset, p.end)
		}
		*p = served{}
		p.records = map[int64]string{}
		if err := client.readPartition(tp, p); err != nil {
			return nil, err
		}
		if c.mayBeOffline(p.code) {
			c.outcome(outOffline)
			return nil, nil
		}
		if _, ok := p.records[offset]; !ok && len(p.problems) == 0 && !(damaged && (c.damage.swapped || c.damage.foreign)) {
			return nil, fmt.Errorf("a record appended to %v at offset %d is not served", tp, offset)
		}
	}
	return v, nil
}

// mayBeOffline says whether an error is that of a data directory that may be offline, and
// the log says that it is.
func (c *caseRun) mayBeOffline(code protocol.ErrorCode) bool {
	return code == protocol.ErrKafkaStorageError && c.damage.offline != "" && c.loggedFor(filepath.Join(c.dir, c.damage.offline))
}

// sameViews holds what is served after the second start against what was served before. A
// directory that nothing can be written to may have gone offline in between.
func (c *caseRun) sameViews(want, got *view) error {
	for tp, p := range want.partitions {
		now := got.partitions[tp]
		if c.scene.truth[tp].dir[:1] == c.damage.offline && c.mayBeOffline(now.code) {
			c.outcome(outOffline)
			continue
		}
		if err := samePartition(p, c.withoutMarkers(now, p.end)); err != nil {
			return fmt.Errorf("%v after the second start: %w", tp, err)
		}
	}
	for group, offsets := range want.commits {
		if got.commits[group] != offsets && !c.offsetsMay() {
			return fmt.Errorf("offsets of %s after the second start: %s, were %s", group, got.commits[group], offsets)
		}
	}
	return nil
}

// withoutMarkers leaves out the markers from an offset on that a coordinator may have written once
// more, because its own partition was damaged.
func (c *caseRun) withoutMarkers(p *served, end int64) *served {
	damaged := false
	for tp := range c.damage.from {
		damaged = damaged || tp.Topic == "__transaction_state"
	}
	if !damaged || p.end <= end {
		return p
	}
	less := *p
	less.end, less.records = end, map[int64]string{}
	for offset, text := range p.records {
		if offset < end {
			less.records[offset] = text
		} else if !strings.HasSuffix(text, "control true") {
			return p
		}
	}
	return &less
}

func samePartition(want, got *served) error {
	switch {
	case want.code != got.code:
		return fmt.Errorf("%v, was %v", got.code, want.code)
	case want.start != got.start || want.end != got.end:
		return fmt.Errorf("from %d to %d, was from %d to %d", got.start, got.end, want.start, want.end)
	case len(want.problems) != len(got.problems):
		return fmt.Errorf("problems %v, were %v", got.problems, want.problems)
	case len(want.records) != len(got.records):
		return fmt.Errorf("%d records, were %d", len(got.records), len(want.records))
	}
	for offset, text := range want.records {
		if got.records[offset] != text {
			return fmt.Errorf("offset %d is served as %.200q, was %.200q", offset, got.records[offset], text)
		}
	}
	return nil
}
