package log

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// OnRepairNeeded sets a function that is called after [Log.Damage] of a log has changed. It must not block or take the log's lock.
func (m *Manager) OnRepairNeeded(notify func(*Log)) { m.node.OnRepairNeeded.Store(&notify) }

// Damage returns the known damage of all current logs, sorted by partition and offset.
func (m *Manager) Damage() (all []Damage) {
	for _, l := range m.currentLogs() {
		all = append(all, l.Damage()...)
	}
	slices.SortStableFunc(all, func(a, b Damage) int { return datadir.ComparePartitions(a.Partition, b.Partition) })
	return all
}

// DamageHistory returns a copy of the history of the damage in all logs. Any goroutine may call it.
func (m *Manager) DamageHistory() segment.DamageHistory { return m.node.Files.DamageHistory() }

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
		wake(m.checkRateChanged)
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
		if l.Partition() != c.partition {
			c.partition, c.offset = l.Partition(), 0
		}
		if c.endOffset == 0 {
			c.endOffset = l.LogEndOffset()
			_ = replica.RepairTarget(l).RebuildDamagedTxnIndexes() // readers get any error
		}
		c.offset = max(c.offset, l.LocalStartOffset())
		if c.offset >= c.endOffset || l.Err() != nil {
			c.logs, c.endOffset = c.logs[1:], 0
			continue
		}
		next, bytes := replica.RepairTarget(l).CheckSegment(c.offset, c.endOffset, budget-counted)
		c.offset, counted = next, counted+max(bytes, minCheckedPerSegment)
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
	c.logs = slices.DeleteFunc(c.manager.currentLogs(), func(l *Log) bool {
		return filesOf(l).IsEmpty() || datadir.ComparePartitions(l.Partition(), c.partition) < 0
	})
	slices.SortFunc(c.logs, compareLogs)
}

func (m *Manager) recheckDamage() {
	for _, l := range m.currentLogs() {
		if filesOf(l).KnownDamage() != nil {
			replica.RepairTarget(l).RecheckDamage()
		}
	}
}

// loadCheck returns a check that goes on where the last process has stopped.
func (m *Manager) loadCheck() *backgroundCheck {
	for _, d := range m.onlineDirs() {
		c := &backgroundCheck{manager: m}
		content, err := vfs.ReadFile(m.opts.FS, filepath.Join(d.Path, checkPositionName), vfs.PageSize)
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
		path := filepath.Join(d.Path, checkPositionName)
		if i > 0 || c.partition.Topic == "" {
			_ = vfs.RemoveIfExists(m.opts.FS, path)
			continue
		}
		_ = vfs.WriteFile(m.opts.FS, path, fmt.Appendf(nil, "%s %d %d\n", c.partition.Topic, c.partition.Partition, c.offset), false)
	}
}
