package node

// Phase is a step in the life of a node. A node goes through the phases in their order, and may leave some out.
type Phase int32

// The phases.
const (
	PhaseStarting   Phase = iota // it checks its configuration, and asks whose the controllers are
	PhaseRecovering              // it opens its logs, which takes long after a crash
	PhaseJoining                 // it opens the metadata store, and waits for the cluster
	PhaseListening               // the same, and other nodes can connect to its controller listener
	PhaseRunning
	PhaseStopping
)

func (n *Node) enter(p Phase) {
	if n.opts.OnPhase != nil {
		n.opts.OnPhase(p)
	}
}
