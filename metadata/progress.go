package metadata

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Progress is what a node has observed of its own work. A broker sends it with each heartbeat, and a voter to the other voters.
// Package progress turns these reports into verdicts.
type Progress struct {
	// Stall is the age of the oldest write to a disk that has not ended, and StalledDir is its directory.
	Stall      time.Duration
	StalledDir string
	// DiskDelay is the share of the recent time, in percent, that slow writes to SlowDir have taken.
	DiskDelay int32
	SlowDir   string
	// Paused is the share of the recent time, in percent, in which the process was not run.
	Paused int32
	// WriteRate is how many bytes of records a broker has recently appended in a second, as leader and as follower.
	WriteRate int64
	// Unreachable are the nodes that do not respond to this one, ascending by id.
	Unreachable []FailingPeer
	// IsApplying is true while a broker creates, deletes or changes replicas. A large change can take long.
	IsApplying bool
	// FullDir is a data directory that rejects records for lack of space, or "". Only a broker reports it.
	FullDir string
}

// FailingPeer is a node that has not responded for some time.
type FailingPeer struct {
	ID  int32
	For time.Duration
}

// FailingFor returns how long a node has not responded, or 0.
func (p *Progress) FailingFor(node int32) time.Duration {
	if i := slices.IndexFunc(p.Unreachable, func(peer FailingPeer) bool { return peer.ID == node }); i >= 0 {
		return p.Unreachable[i].For
	}
	return 0
}

// Cause says why a node that runs makes no progress.
type Cause uint8

// The causes. Their numbers are on disk.
const (
	CauseStalledDisk Cause = 1 // a write to [Fault.Dir] is overdue
	CauseUnreachable Cause = 2 // [Fault.Peers] cannot reach the node, but it reaches them
	CauseIsolated    Cause = 3 // the node cannot reach [Fault.Peers]
	CauseSlowDisk    Cause = 4 // writes to [Fault.Dir] are much slower than on other nodes
	CausePaused      Cause = 5 // the process is paused much more than those of other nodes
	CauseStale       Cause = 6 // the node's metadata stays behind
	CauseFullDisk    Cause = 7 // [Fault.Dir] has no room for records
)

// Fault describes a node that runs but makes no progress. It is immutable.
type Fault struct {
	Cause   Cause
	Dir     string
	Peers   []int32 // ascending
	SinceMs int64   // when it began, in milliseconds since 1970 by the controller's clock
}

// IsSlow reports whether the node still does all its work, but slowly. The receiver may be nil.
func (f *Fault) IsSlow() bool {
	return f != nil && (f.Cause == CauseSlowDisk || f.Cause == CausePaused)
}

// DelaysFollowing reports whether the broker is demoted for a fault that would make writers wait for it as a follower. A full disk
// is none if the broker has others: it stays in sync on those, and the leaders remove its other replicas as usual. b may be nil.
func (b *Broker) DelaysFollowing() bool {
	if b == nil || b.Demotion == nil {
		return false
	}
	hasOtherDisks := b.Demotion.Cause == CauseFullDisk && len(b.LogDirs) > 1
	return b.Demotion.Cause != CauseUnreachable && !hasOtherDisks
}

// Describe returns the fault as the rest of a sentence that begins with the node, such as "has not finished a write to /data for
// 14 s".
func (f *Fault) Describe(now time.Time) string {
	seconds := max(1, (now.UnixMilli()-f.SinceMs)/1000)
	switch f.Cause {
	case CauseStalledDisk:
		return fmt.Sprintf("has not finished a write to %s for %d s", f.Dir, seconds)
	case CauseUnreachable:
		return fmt.Sprintf("has not been reached by the nodes %v for %d s, although it reaches them", f.Peers, seconds)
	case CauseIsolated:
		return fmt.Sprintf("has not reached the nodes %v for %d s", f.Peers, seconds)
	case CauseSlowDisk:
		return fmt.Sprintf("writes to %s much more slowly than the others", f.Dir)
	case CauseFullDisk:
		return "has no room for records in " + f.Dir
	case CausePaused:
		return "is paused much more than the others"
	case CauseStale:
		return fmt.Sprintf("has not applied the newest metadata for %d s", seconds)
	}
	return fmt.Sprintf("has made no progress for %d s", seconds)
}

// DemotionRecord sets [Broker.Demotion]. A nil Fault ends the demotion.
type DemotionRecord struct {
	ID    int32
	Epoch int64
	Fault *Fault
}

func (*DemotionRecord) recordType() RecordType { return typeDemotion }

func (r *DemotionRecord) codeFields(c *codec) {
	codeInteger(c, &r.ID)
	codeInteger(c, &r.Epoch)
	codeOptional(c, &r.Fault, func(f *Fault) {
		codeByte(c, &f.Cause, anyByte)
		c.string(&f.Dir)
		codeList(c, &f.Peers, 1, func(id *int32) { codeInteger(c, id) })
		codeInteger(c, &f.SinceMs)
	})
}

// IsDemoted reports whether a broker is registered and demoted.
func (m *Image) IsDemoted(id int32) bool {
	b := m.Broker(id)
	return b != nil && b.Demotion != nil
}

// WithFenced returns the same image, in which a broker is fenced. It is for a broker that knows of its fencing, although it gets
// no more metadata.
func (m *Image) WithFenced(id int32) *Image {
	next := *m
	next.brokers = slices.Clone(m.brokers)
	for i, b := range next.brokers {
		if b.ID == id {
			fenced := *b
			fenced.Fenced = true
			next.brokers[i] = &fenced
		}
	}
	return &next
}

// VoterFault is a fault of a voter of the metadata quorum. The causes about the network concern its controller listener.
type VoterFault struct {
	ID int32
	Fault
}

// BrokerFault is a fault of a broker.
type BrokerFault struct {
	ID int32
	Fault
}

// Checkup is what the active controller knows right after it has committed a write.
type Checkup struct {
	VoterFaults []VoterFault // ascending by id
	// Unapplied are the ids of the brokers that have not applied the metadata of the node that asks, in ascending order. Brokers
	// that were shut down are left out.
	Unapplied []int32
	// SlowBrokers are much slower than their peers, but not demoted.
	SlowBrokers []BrokerFault
}

// CheckedStore is a [Store] that can prove that its controller makes progress.
type CheckedStore interface {
	// Checkup returns once the active controller has committed a write, or at once if it did so in the last second. It fails
	// if ctx ends first. A store that cannot check at present returns [errors.ErrUnsupported].
	Checkup(ctx context.Context) (Checkup, error)
	// IsStale reports whether the controller has fenced this node's broker because its metadata stays behind.
	IsStale() bool
}
