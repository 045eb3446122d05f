package metadata

// MirrorState is the state of a mirror topic. Only the last one takes the writes of clients.
//
//	              promote, failover                  open
//	mirroring ───────────────────────▶ switching ────────────▶ writable
//	  │   ▲                             ▲     │                 │    ▲
//	  │   │ restart            failover │     │ return    drain │    │ failover
//	  │   └────────── failed ───────────┘     │                 ▼    │
//	  └─── fail ────▶  │ ◀────────────────────┴──── return ──── draining ◀── reverse: a topic that another site has
//	              drop │                                                     taken over
//	                   ▼
//	     deleted, and created again as mirroring
//
// Every way back leads through [MirrorFailed], because only there may a log be truncated. Each change of the state
// begins a new leader epoch in all partitions, which ends the work that began in the old state.
type MirrorState string

// The states. "mirroring" is the word of KIP-1279, whose other words do not say whether a topic takes writes.
const (
	// Mirroring topics get batches from the source.
	Mirroring MirrorState = "mirroring"
	// MirrorFailed topics may differ from the source. They stay as they are: they may hold the only copy of records.
	MirrorFailed MirrorState = "failed-read-only"
	// MirrorSwitching topics are being made writable: open transactions are aborted, and committed offsets are lowered.
	MirrorSwitching MirrorState = "switching-read-only"
	// MirrorDraining topics were writable, and are about to follow the source again. They reject records, but take the
	// markers of their open transactions. They have lost nothing yet, so a failover makes them writable as they were.
	MirrorDraining MirrorState = "draining-read-only"
	// MirrorWritable topics are like any other.
	MirrorWritable MirrorState = "writable"
)

// StateAfter is the state machine of a mirror topic. ok is false if the topic's state does not allow the operation. The
// state after [DropTopics] is that of the topic which replaces this one.
func (m *TopicMirror) StateAfter(op MirrorOp) (next MirrorState, ok bool) {
	isMirroring, hasFailed := m.State == Mirroring, m.State == MirrorFailed
	isSwitching, isWritable := m.State == MirrorSwitching, m.State == MirrorWritable
	isDraining := m.State == MirrorDraining
	switch op {
	case FailTopics:
		return MirrorFailed, isMirroring
	case RestartTopics:
		return Mirroring, hasFailed && !m.Anew
	case DropTopics:
		return Mirroring, hasFailed
	case PromoteTopics:
		return MirrorSwitching, isMirroring
	case FailOverTopics:
		if isDraining {
			return MirrorWritable, true
		}
		isPromoting := isSwitching && m.Planned // the source may be lost during a promotion
		return MirrorSwitching, isMirroring || hasFailed || isPromoting
	case OpenTopics:
		return MirrorWritable, isSwitching
	case DrainTopics:
		return MirrorDraining, isWritable
	case ReturnTopics:
		return MirrorFailed, isSwitching || isDraining

	// These keep the state.
	case RaiseEpochs:
		return m.State, isMirroring || hasFailed
	case NoteCaughtUp, NoteHole, NoteStaleKeys:
		return m.State, isMirroring
	case NoteLateWrite, RestoreWrites:
		return m.State, isWritable
	}
	return m.State, false
}
