//go:build nodesim

package history

import (
	"math/rand/v2"
	"strings"
	"time"
)

// take runs a fault of the process, unless another has the machine. It then starts the node, if that has ended.
func (m *machine) take(how string, d time.Duration, fault func()) {
	if m.isTaken {
		return
	}
	m.site.world.note("FAULT %s %s for %v", how, m, d)
	m.isTaken, m.takenAt = true, time.Now()
	fault()
	m.isTaken, m.faultEnded = false, time.Now()
	if m.node.state == killed {
		m.start()
	}
}

func (m *machine) crash(d time.Duration) {
	m.take("kill", d, func() {
		m.kill()
		time.Sleep(d)
	})
}

func (m *machine) pause(d time.Duration) { m.take("pause", d, func() { m.node.pause(d) }) }

func (m *machine) restart(d time.Duration) {
	if m.site.checkInSync() != nil { // `cluster can-restart` might not agree
		defer m.site.world.beginFault(harmsNodes)()
	}
	m.take("stop", d, func() {
		stop := &faultPeriod{isStop: true, began: time.Now()}
		m.site.world.faults = append(m.site.world.faults, stop)
		defer func() { stop.ended = time.Now() }()
		m.stopCleanly()
		time.Sleep(d)
	})
}

func (m *machine) stopCleanly() {
	m.node.stop()
	for m.node.state != killed {
		time.Sleep(100 * time.Millisecond)
	}
}

// cutPower stays within the promise: any number of cuts with the default durability, and one at a time with min.insync.replicas=2.
// Beyond that it only kills the node. In a history with damage, the node may have the one good copy of a batch.
func (m *machine) cutPower(d time.Duration) {
	s, w := m.site, m.site.world
	hasTwoCopies := s.minISR() >= 2 && w.east.replicas() >= 2 // a mirror takes the replication factor of its source
	isSurvivable := w.isDurable() || (hasTwoCopies && !s.isFragile && !w.HasDamage)
	if !isSurvivable {
		m.crash(d)
		return
	}
	m.take("power cut", d, func() {
		s.isFragile = true
		connect := m.losePower()
		time.Sleep(d)
		connect()
		go func() {
			for s.checkInSync() != nil {
				time.Sleep(time.Second)
			}
			s.isFragile = false
		}()
	})
}

// losePower ends the node, and takes a part of what its disk has not synced. The machine is silent until connect is called.
func (m *machine) losePower() (connect func()) {
	w := m.site.world
	w.count("power cuts")
	if time.Since(m.journalWasFull) < 2*time.Second {
		w.count("power cuts with a full journal")
	}
	connect = w.network.addRule(drop, func(l *link) bool { return l.touches(m.host) })
	m.kill()
	m.disk = m.disk.AfterPowerCut(rand.Uint64())
	m.boots++
	return connect
}

func (m *machine) hangDisk(d time.Duration) { m.disturbDisk("hangs", &m.hangsUntil, d) }
func (m *machine) slowDisk(d time.Duration) { m.disturbDisk("is slow", &m.slowUntil, d) }
func (m *machine) fillDisk(d time.Duration) { m.disturbDisk("is full", &m.fullUntil, d) }

// recoverFromFullDisk follows the advice of the incident about offline logs: the operator makes room, and restarts the broker.
func (m *machine) recoverFromFullDisk() {
	if !m.node.hasFullDisks {
		return
	}
	for !m.node.isReady() {
		time.Sleep(time.Second)
	}
	time.Sleep(3 * time.Second) // for the node's next check
	if n := m.node; n.isReady() && strings.Contains(strings.Join(n.monitored.Problems(), "\n"), "cannot be read or written") {
		m.site.world.count("restarts after a full disk")
		m.restart(0)
	}
}

func (m *machine) disturbDisk(how string, until *time.Time, d time.Duration) {
	m.site.world.note("FAULT the disk of %s %s for %v", m, how, d)
	*until = time.Now().Add(d)
	m.diskFaults++
	time.Sleep(d)
	m.diskFaults--
	m.faultEnded = time.Now()
}
