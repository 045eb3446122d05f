package node

import (
	"errors"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/config"
)

var errOtherMachine = errors.New("clients of this node must log in, and its controller listener has no login, so it serves only this machine; " +
	"set barnabas.cluster.secret on each node, or give that listener SASL or required certificates")

// controllerDoor decides whether the controller listener serves other machines. A peer on that listener can change all metadata, so a
// listener without a login would undo the logins of clients. A single node closes it to other machines. Several nodes need it, and
// report an incident instead.
type controllerDoor struct {
	// hasNoLogin comes from the settings of the start, because a controller listener has no dynamic ones.
	hasNoLogin bool
	current    func() *config.Config
	store      *deferredStore

	// A cluster may have grown while this node's file still names only itself. So what the node has stored counts too, and it
	// counts before the store is open: the store may need the other nodes in order to open.
	expectsOthers   atomic.Bool // the file or kafka-storage.sh names other controllers
	hasOtherMembers atomic.Bool // Raft's stored configuration has other nodes
}

func (d *controllerDoor) hasSeveralNodes() bool {
	return d.expectsOthers.Load() || d.hasOtherMembers.Load() || d.store.Image().HasSeveralBrokers()
}

// admit implements interbroker.NetworkOptions.AdmitOtherMachine.
func (d *controllerDoor) admit() error {
	if d.hasNoLogin && !d.hasSeveralNodes() && d.current().ClientsMustLogIn() {
		return errOtherMachine
	}
	return nil
}

// openControllerListenerName returns the name of the controller listener if it serves other machines without a login although clients
// must log in, and otherwise "".
func (n *Node) openControllerListenerName() string {
	name := n.opts.Config.OpenControllerListener()
	if name == "" || !n.currentConfig().ClientsMustLogIn() {
		return ""
	}
	isController := !n.opts.Config.Broker().Metadata.NoController
	if isController && n.cluster != nil && n.cluster.door.admit() != nil {
		return ""
	}
	return name
}
