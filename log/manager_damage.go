package log

import (
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// OnRepairNeeded sets a function that is called after [Log.Damage] of a log has changed. It must not block or take the log's lock.
func (m *Manager) OnRepairNeeded(notify func(*Log)) { m.node.OnRepairNeeded.Store(&notify) }

// Damage returns the known damage of all current logs, sorted by partition and offset.
func (m *Manager) Damage() (all []Damage) {
	for _, l := range m.currentLogs() {
		all = append(all, l.Damage()...)
	}
	slices.SortStableFunc(all, func(a, b Damage) int {
		return datadir.ComparePartitions(a.Partition, b.Partition)
	})
	return all
}

// DamageHistory returns a copy of the history. Any goroutine may call it.
func (m *Manager) DamageHistory() segment.DamageHistory { return m.node.Files.DamageHistory() }
