package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The background check verifies the batches that no client reads, so that damage is found while other replicas still have good
// copies. One goroutine goes through the logs in the order of their names, round after round. It uses direct I/O where the system
// has it. So it sees what the disk has, and pushes nothing out of the page cache.

const (
	// checkPositionName is the file in a data directory that says how far the present round has come. It is only a hint, and is not
	// synced. Without it, a round begins at the first log.
	checkPositionName = ".barnabas-check"

	checkStartDelay   = 10 * time.Second // a start has more urgent reads, and gets the keys of encrypted topics in this time
	checkSaveInterval = time.Minute
	maxCheckStep      = 8 << 20 // bytes that are read without a pause

	// A visit of a segment and a round count as at least so many bytes. Otherwise a broker would open thousands of small files a
	// second, or read the same few megabytes all the time.
	minCheckedPerSegment = 64 << 10
	minCheckedPerRound   = 1 << 30
)

// SetCheckRate sets how many bytes a second the background check reads. At 0, which is the initial rate, it is off.
func (m *Manager) SetCheckRate(bytesPerSecond int64) {
	if m.checkRate.Swap(bytesPerSecond) != bytesPerSecond {
		select {
		case m.checkRateChanged <- struct{}{}:
		default:
		}
	}
}

// CheckRate returns the last value of SetCheckRate.
func (m *Manager) CheckRate() int64 { return m.checkRate.Load() }

// backgroundCheck is the state of the goroutine that checks the logs.
type backgroundCheck struct {
	manager *Manager

	// The check goes on at this offset of this partition, or at the next partition if that one is gone.
	partition protocol.TopicPartition
	offset    int64

	logs       []*Log // what is left of the round; the first is being checked
	endOffset  int64  // the end of the first log when the check reached it, or 0. Appends could otherwise keep the check in one log
	roundBytes int64
}

func (m *Manager) runCheck(ctx context.Context) {
	if pace.Sleep(ctx, pace.Coarse(checkStartDelay)) != nil {
		return
	}
	m.recheckDamage()
	c := m.loadCheck()
	defer c.save()
	var owedBytes float64 // read, and not yet paid for by a pause
	for saved := time.Now(); ctx.Err() == nil; {
		select {
		case <-m.checkRateChanged: // the next line sees that change, so it must not end the pause below
		default:
		}
		rate, began := m.checkRate.Load(), time.Now()
		if rate <= 0 {
			_ = pace.SleepUnlessWoken(ctx, Forever, m.checkRateChanged) // the loop checks ctx
			continue
		}
		if owedBytes <= 0 {
			owedBytes = float64(c.step(min(rate, maxCheckStep)))
		}
		if len(c.logs) == 0 || time.Since(saved) >= checkSaveInterval {
			c.save()
			saved = time.Now()
		}
		pause := time.Duration(min(owedBytes/float64(rate), math.MaxInt32) * float64(time.Second))
		_ = pace.SleepUnlessWoken(ctx, pace.Coarse(pause)-time.Since(began), m.checkRateChanged)
		if m.checkRate.Load() == rate {
			owedBytes = 0
		} else {
			owedBytes -= time.Since(began).Seconds() * float64(rate)
		}
	}
}

// step checks about budget bytes, and returns how many it counts as. It ends early at the end of a round.
func (c *backgroundCheck) step(budget int64) (counted int64) {
	if len(c.logs) == 0 {
		c.beginRound()
	}
	for len(c.logs) > 0 && counted < budget {
		l := c.logs[0]
		if l.partition != c.partition {
			c.partition, c.offset = l.partition, 0
		}
		if c.endOffset == 0 {
			c.endOffset = l.LogEndOffset()
			_, _ = l.collectAborted(*l.segments.Load(), math.MaxInt64, math.MaxInt64) // rebuilds damaged indexes; readers get any error
		}
		c.offset = max(c.offset, l.LocalStartOffset())
		if c.offset >= c.endOffset || l.Err() != nil {
			c.logs, c.endOffset = c.logs[1:], 0
			continue
		}
		counted += max(c.checkSegment(l, budget-counted), minCheckedPerSegment)
	}
	c.roundBytes += counted
	if len(c.logs) == 0 {
		counted += max(minCheckedPerRound-c.roundBytes, 0)
		*c = backgroundCheck{manager: c.manager}
		c.manager.recheckDamage()
	}
	return counted
}

func (c *backgroundCheck) beginRound() {
	compare := func(a, b protocol.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	}
	c.logs = slices.DeleteFunc(c.manager.currentLogs(), func(l *Log) bool { return l.isEmpty() || compare(l.partition, c.partition) < 0 })
	slices.SortFunc(c.logs, func(a, b *Log) int { return compare(a.partition, b.partition) })
}

// checkSegment checks about budget bytes of the segment that holds c.offset, and moves c.offset behind them.
func (c *backgroundCheck) checkSegment(l *Log, budget int64) (bytes int64) {
	segments, endOffset, _ := l.segmentsAndEnd()
	i := max(segments.floor(c.offset), 0)
	if i+1 < len(segments) {
		endOffset = segments[i+1].baseOffset
	} else {
		endOffset = max(endOffset, c.endOffset) // the log may have been truncated
	}
	// What has just been written may not be on the disk yet, and direct I/O would force it there.
	recent := segments[i].written.trustedFrom(l.manager.period())
	if recent == 0 {
		c.offset = endOffset
		return 0
	}
	err := l.verifyOnDisk(segments[i], c.offset, func(v *batchVerifier) error {
		start, from := v.pos, c.offset
		v.readTo = min(start+budget, recent)
		for v.pos < recent {
			more, err := v.advance(from)
			bytes, c.offset = v.pos-start, max(c.offset, v.next)
			switch {
			case errors.Is(err, ErrDamaged): // it is noted
			case !more:
				return err
			case bytes >= budget:
				endOffset = c.offset
				return nil
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, errSegmentGone), vfs.IsResourceShortage(err):
		return bytes // the next step tries again
	case vfs.IsDiskError(err):
		_ = l.fail("check", err)
	case err != nil && l.Err() == nil:
		l.manager.opts.Logger.Warn("a segment cannot be checked", "partition", l.partition, "baseOffset", segments[i].baseOffset, "err", err)
	}
	c.offset = endOffset
	return bytes
}

// verifyOnDisk calls walk with a verifier that is just before offset, and that bypasses the page cache if it can. It leaves no file
// open that was closed.
func (l *Log) verifyOnDisk(s *segment, offset int64, walk func(*batchVerifier) error) error {
	wasOpen := s.open.Load() != nil
	if wasOpen {
		if err := l.restoreIfUnlinked(s); err != nil {
			return err
		}
	}
	v, err := l.openVerifier(s)
	if err != nil {
		return err
	}
	if !wasOpen {
		defer l.tryEvictSegment(v.open)
	}
	defer v.close()
	v.opensAll = true
	if platform.DirectIO != 0 && v.file.OS() != nil {
		if f, err := l.fs().OpenFile(s.path(l.Dir(), logSuffix), os.O_RDONLY|platform.DirectIO, 0); err == nil {
			defer f.Close() //nolint:errcheck // read only
			if isSameFile(f, v.file) {
				v.file, v.alignment = f, pageSize
			}
		}
	}
	if err := v.seek(offset); err != nil {
		return err
	}
	return walk(v)
}

// isSameFile reports whether two open files are one. While compaction replaces a segment, its name can belong to another file.
func isSameFile(a, b File) bool {
	infoA, errA := a.Stat()
	infoB, errB := b.Stat()
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// recheckDamage clears the damage that is no longer there. An operator may have put a good file in place while the broker was
// stopped, or a read error may have passed. A replica without peers would otherwise never serve those offsets again.
func (m *Manager) recheckDamage() {
	for _, l := range m.currentLogs() {
		// During a repair the bytes are intact before the producer state and the transaction indexes are.
		if l.damage.Load() == nil || !l.repairMu.TryLock() {
			continue
		}
		for _, d := range l.Damage() {
			if l.isIntactAgain(d) && l.releaseIntact(OffsetRange{d.From, d.To}) == nil {
				m.opts.Logger.Info("damaged records are intact again", "partition", l.partition, "firstOffset", d.From, "lastOffset", d.To-1)
			}
		}
		l.repairMu.Unlock()
	}
}

func (l *Log) isIntactAgain(d Damage) bool {
	next := d.From
	for segments := *l.segments.Load(); next < d.To; {
		from := next
		err := l.verifyOnDisk(segments[max(segments.floor(from), 0)], from, func(v *batchVerifier) error {
			for next < d.To {
				more, err := v.advance(next)
				if !more {
					return err
				}
				// A gap may be the damage itself, unless the damage was bad bytes in a compacted log. A gap at the end of the range
				// proves nothing there either: a repair of the neighbors leaves one where the bad bytes were.
				mayBeCompacted := !d.IsMissing && v.expectsGaps(v.header) && v.header.baseOffset < d.To
				if v.header.baseOffset > next && !mayBeCompacted {
					return ErrDamaged
				}
				next = v.next
			}
			return nil
		})
		if err != nil || next == from {
			return false
		}
	}
	return true
}

// loadCheck returns a check that goes on where the last process has stopped.
func (m *Manager) loadCheck() *backgroundCheck {
	for _, d := range m.onlineDirs() {
		c := &backgroundCheck{manager: m}
		content, err := vfs.ReadFile(m.opts.FS, filepath.Join(d.path, checkPositionName), pageSize)
		if err == nil {
			_, err = fmt.Sscanf(string(content), "%s %d %d\n", &c.partition.Topic, &c.partition.Partition, &c.offset)
		}
		if err == nil {
			return c
		}
	}
	return &backgroundCheck{manager: m}
}

// save stores the position in the first data directory that is online. Between two rounds there is no file. Errors are ignored,
// because they only make a later process check some batches again.
func (c *backgroundCheck) save() {
	m := c.manager
	for i, d := range m.onlineDirs() {
		path := filepath.Join(d.path, checkPositionName)
		if i > 0 || c.partition.Topic == "" {
			_ = removeIfExists(m.opts.FS, path)
			continue
		}
		_ = vfs.WriteFile(m.opts.FS, path, fmt.Appendf(nil, "%s %d %d\n", c.partition.Topic, c.partition.Partition, c.offset), false)
	}
}
