package node

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// controllerAccess decides which principals may act as a node of the cluster on the controller listener: those that may do
// ClusterAction. A tool needs Alter instead. Such a principal can read and change all metadata, so this check is stricter
// than the broker's:
//
//   - Until this node has all ACLs, only super users are allowed, as on Apache Kafka's controllers. The listener opens before the node
//     has any metadata, and the metadata on its disk may be older than the newest ACL.
//   - barnabas.acl.dry.run has no effect here: a principal without the permission is rejected.
//
// controllerAccess keeps its own copy of the cluster resource's ACLs. It cannot use the broker's copy, because a node that
// is only a controller has no broker.
type controllerAccess struct {
	acls     *acl.StandardAuthorizer // nil if no authorizer is configured: every principal is allowed
	complete atomic.Bool             // the field acls has caught up with the cluster's metadata

	cancel context.CancelFunc // stops the copying of ACLs; nil until followACLs is called
	wg     sync.WaitGroup
}

func newControllerAccess(authorizer acl.Authorizer) *controllerAccess {
	return &controllerAccess{acls: newEnforcingAuthorizer(authorizer)}
}

// newEnforcingAuthorizer returns an authorizer with the options of another one, but without ACLs and without a dry run.
// It returns nil if the other one does not use ACLs.
func newEnforcingAuthorizer(authorizer acl.Authorizer) *acl.StandardAuthorizer {
	standard, ok := authorizer.(*acl.StandardAuthorizer)
	if !ok {
		return nil
	}
	options := standard.Options()
	options.DryRun = false
	return acl.NewStandardAuthorizer(options)
}

var errNoACLsYet = errors.New("this node has not received the ACLs from the other controllers yet, and allows only super.users until then")

// authorize implements interbroker.NetworkOptions.Authorize.
func (a *controllerAccess) authorize(p auth.Principal, address netip.Addr) error {
	return a.check(p, address, acl.ClusterAction)
}

// authorizeTool implements interbroker.NetworkOptions.AuthorizeTool. Apache Kafka asks for Alter in DescribeCluster, with
// which every tool begins. Here every request needs it.
func (a *controllerAccess) authorizeTool(p auth.Principal, address netip.Addr) error {
	return a.check(p, address, acl.Alter)
}

// check returns an error if a principal may not do op to the cluster.
func (a *controllerAccess) check(p auth.Principal, address netip.Addr, op acl.Operation) error {
	if a.acls == nil {
		return nil
	}
	// Load the flag before authorizing. Otherwise a decision made with incomplete ACLs could be trusted because the flag was
	// set just after the decision.
	complete := a.complete.Load()
	d := a.acls.Authorize(p, address, op, acl.Cluster())
	switch {
	case d.Reason == acl.SuperUser:
		return nil
	case !complete:
		return errNoACLsYet
	case !d.Allowed:
		return errors.New("it is not in super.users, and no ACL allows it " + op.Name() + " on the cluster")
	}
	return nil
}

// followACLs starts copying the ACLs and groups from the store, and calls changed whenever they change. The copy is marked complete only
// after the store has caught up with the cluster.
func (a *controllerAccess) followACLs(store *raftstore.Store, changed func()) {
	if a.acls == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	a.wg.Go(func() {
		for store.CatchUp(ctx) != nil {
			select {
			case <-ctx.Done():
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
		stop := store.Subscribe(func(d *metadata.Delta, image *metadata.Image) {
			added, removed := clusterResourceACLs(d.ACLsAdded), clusterResourceACLs(d.ACLsRemoved)
			if broker.ApplyPermissions(a.acls, added, removed, d.Before, image) {
				changed()
			}
		})
		a.complete.Store(true)
		<-ctx.Done()
		stop()
	})
}

func clusterResourceACLs(all []*metadata.ACL) (list []*metadata.ACL) {
	for _, b := range all {
		if b.ResourceType == acl.ClusterResource {
			list = append(list, b)
		}
	}
	return list
}

func (a *controllerAccess) close() {
	if a.cancel != nil {
		a.cancel()
	}
	a.wg.Wait()
}
