package simulation

import (
	"hash/fnv"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// trouble is what is wrong with a part of a disk, or with the process that uses it.
type trouble int

const (
	// brokenDisk has every operation fail.
	brokenDisk trouble = iota
	// brokenLog has every change of the files in one directory fail, as if they were immutable.
	brokenLog
	// fullDisk has files no longer grow, and no new ones be made.
	fullDisk
	// noDescriptors has one in three opens fail.
	noDescriptors
)

// troubles are those of one disk. An error does not depend on what happens elsewhere, so that a seed is one history: goroutines and maps of the
// real code may use files in any order.
type troubles struct {
	active  []activeTrouble
	opens   map[string]int // by name
	ignored bool           // while the checker reads
}

type activeTrouble struct {
	trouble
	dir string // it concerns everything in it
}

// changes are the operations that change a file or a directory.
var changes = []crashfs.Kind{crashfs.Create, crashfs.Write, crashfs.Truncate, crashfs.Rename, crashfs.Remove, crashfs.Mkdir, crashfs.SetModTime}

// injectedError returns the error of an operation, or nil.
func (t *troubles) injectedError(op crashfs.Op) error {
	if t.ignored {
		return nil
	}
	for _, a := range t.active {
		switch {
		case !strings.HasPrefix(op.Path, a.dir+"/"):
		case a.trouble == brokenDisk:
			return syscall.EIO
		case a.trouble == brokenLog && slices.Contains(changes, op.Kind):
			return syscall.EPERM
		case a.trouble == fullDisk && op.Grows && op.Kind != crashfs.Rename:
			return crashfs.Midway(syscall.ENOSPC)
		case a.trouble == noDescriptors && (op.Kind == crashfs.Open || op.Kind == crashfs.Create) && t.strikes(op.Path):
			return syscall.EMFILE
		}
	}
	return nil
}

// strikes is true for one in three opens of a file.
func (t *troubles) strikes(name string) bool {
	if strings.Contains(name, "-delete/") || strings.Contains(name, "-stray/") || strings.Contains(name, "-future/") {
		return false // the directory has a random name
	}
	if t.opens == nil {
		t.opens = map[string]int{}
	}
	t.opens[name]++
	h := fnv.New32a()
	h.Write([]byte(name))
	return (h.Sum32()+uint32(t.opens[name]))%3 == 0
}

func (t *troubles) begin(kind trouble, dir string) {
	t.active = append(t.active, activeTrouble{kind, dir})
}

func (t *troubles) end(kind trouble) {
	t.active = slices.DeleteFunc(t.active, func(a activeTrouble) bool { return a.trouble == kind })
}

// failDisk breaks one of several disks. The broker goes on with the others, and is restarted when the disk is repaired.
func (f *faults) failDisk() bool {
	b := f.victim()
	if b == nil || !b.serving || len(b.cluster.dirs) == 1 || b.needsRepair {
		return false
	}
	f.breakUntilRestart(b, brokenDisk, b.cluster.dirs[b.world.rand.IntN(len(b.cluster.dirs))])
	return true
}

// failLog breaks one replica.
func (f *faults) failLog() bool {
	b := f.victim()
	if b == nil || !b.serving || b.needsRepair {
		return false
	}
	p := b.replicas.Get(topicName, b.world.rand.Int32N(partitions))
	if p == nil || p.Err() != nil {
		return false
	}
	l, _ := p.Log()
	f.breakUntilRestart(b, brokenLog, l.Dir())
	return true
}

func (f *faults) breakUntilRestart(b *broker, kind trouble, dir string) {
	b.world.logf("broker %d: trouble %d with %s", b.id, kind, dir)
	b.disk.troubles.begin(kind, dir)
	b.needsRepair, b.ailed = true, true
	life := b.life
	f.later(5*sessionTimeout, func() {
		if b.up && b.life == life {
			b.repair()
		}
	})
}

// repair restarts a broker with a disk that works.
func (b *broker) repair() {
	b.world.logf("broker %d is restarted with a repaired disk", b.id)
	b.resume()
	b.kill()
	b.disturbed = b.world.now
	b.start()
}

func (f *faults) fillDisk() bool { return f.ailFor(fullDisk) }

func (f *faults) exhaustDescriptors() bool { return f.ailFor(noDescriptors) }

// ailFor has a trouble that goes away by itself. The broker has to go on without a restart.
func (f *faults) ailFor(kind trouble) bool {
	b := f.victim()
	if b == nil || !b.serving {
		return false
	}
	for _, dir := range b.cluster.dirs {
		if kind == noDescriptors || b.world.chance(2) {
			b.world.logf("broker %d: trouble %d with %s", b.id, kind, dir)
			b.disk.troubles.begin(kind, dir)
			b.ailed = true
		}
	}
	f.later(2*sessionTimeout, func() {
		b.world.logf("broker %d: trouble %d is over", b.id, kind)
		b.disk.troubles.end(kind)
	})
	return true
}

// failures is what the broker's heartbeat reports to the controller about disks and logs that do not work.
func (b *broker) failures(h *metadata.BrokerHeartbeat) {
	offline := map[string]protocol.UUID{}
	for _, d := range b.logs.Dirs() {
		if d.Err != nil {
			h.OfflineDirs = append(h.OfflineDirs, d.ID)
			offline[d.Path] = d.ID
		}
	}
	for p := range b.replicas.Failed() {
		if l, err := p.Log(); err == nil {
			known := b.image().Partition(p.TopicPartition)
			if id, isOffline := offline[l.DataDir()]; isOffline && known != nil && known.Directory(b.id) == id {
				continue // the controller learns of it from the directory
			}
		}
		h.FailedReplicas = append(h.FailedReplicas, p.TopicPartition)
	}
	slices.SortFunc(h.FailedReplicas, func(p, q protocol.TopicPartition) int { return int(p.Partition - q.Partition) })
	h.RecoveredReplicas = b.replicas.Recoveries()
}

// assignDirs is node.Node.AssignDirs.
func (b *broker) assignDirs(done func()) {
	dirs := map[string]protocol.UUID{}
	for _, d := range b.logs.Dirs() {
		if d.Err == nil {
			dirs[d.Path] = d.ID
		}
	}
	ask := metadata.AssignReplicasToDirs{Broker: b.id, Epoch: b.epoch}
	if t := b.image().Topic(topicName); t != nil {
		for i, p := range t.Partitions {
			l := b.logs.Get(protocol.TopicPartition{Topic: topicName, Partition: int32(i)})
			if !p.HasReplica(b.id) || l == nil || l.Err() != nil {
				continue
			}
			if dir, online := dirs[l.DataDir()]; online && dir != p.Directory(b.id) {
				ask.Assignments = append(ask.Assignments, metadata.DirAssignment{Directory: dir, TopicID: t.ID, Partition: int32(i)})
			}
		}
	}
	if len(ask.Assignments) == 0 {
		done()
		return
	}
	command(b, time.Second, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, []metadata.AssignDirResult, error) {
		return c.AssignReplicasToDirs(m, ask)
	}, func([]metadata.AssignDirResult, error) { done() })
}

// hasFailed says whether a log of the broker is out of service.
func (b *broker) hasFailed() bool {
	if !b.ailed {
		return false
	}
	for p := range b.replicas.All() {
		if p.Err() != nil {
			return true
		}
	}
	return b.needsRepair
}
