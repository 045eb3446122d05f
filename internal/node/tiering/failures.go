package tiering

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	failurePatience = time.Minute     // a task that fails for less time is no incident
	readFailureLife = 2 * time.Minute // longer than all tries of a read from a store that hangs
)

// isStale reports whether a failure says nothing about the present. Only consumers repeat a read, and they may have left.
func (f Failure) isStale(now time.Time) bool {
	return f.Task == "read" && now.Sub(f.Last) > readFailureLife
}

func (f Failure) isLasting(now time.Time) bool {
	if f.Task == "read" {
		return !f.isStale(now) && f.Last.Sub(f.Since) >= failurePatience
	}
	return now.Sub(f.Since) >= failurePatience || f.Err == errTakenOver || f.Err == errForeignStore
}

// LastingFailures returns the failures that need an operator. A broker without a store has one while a topic is tiered.
func (m *Manager) LastingFailures() []Failure {
	if m.opts.Store == nil && m.hasTieredTopic() {
		return []Failure{{Task: "copy", Err: ErrNoStore}}
	}
	now := m.opts.Now()
	return slices.DeleteFunc(m.Failures(), func(f Failure) bool { return !f.isLasting(now) })
}

func (m *Manager) hasTieredTopic() bool {
	image := m.image.Load()
	if m.untieredVersion.Load() == image.Version() {
		return false
	}
	if slices.ContainsFunc(image.ConfigNames(metadata.TopicResource), image.IsTiered) {
		return true
	}
	m.untieredVersion.Store(image.Version())
	return false
}
