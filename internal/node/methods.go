package node

import (
	"context"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// registerMethods adds the methods whose responses come from several parts of the node.
func (n *Node) registerMethods(mux *adminapi.Mux) {
	adminapi.Handle(mux, adminapi.SecurityFacts, n.securityFacts)
	adminapi.Handle(mux, adminapi.CheckNames, n.checkNames)
	adminapi.Handle(mux, adminapi.UnappliedBrokers, n.unappliedBrokers)
	adminapi.Handle(mux, adminapi.WaitingDeletions, n.waitingDeletions)
	adminapi.Handle(mux, adminapi.KeyStatus, n.keyStatus)
	adminapi.Handle(mux, adminapi.RotateOperatorKey,
		func(ctx context.Context, _ adminapi.Filter, in adminapi.OperatorKeyRotation) (adminapi.None, error) {
			return adminapi.None{}, n.rotateKey(ctx, metadata.KeyRotation{OperatorKey: in.Key, ValidateOnly: in.ValidateOnly})
		})
	adminapi.Handle(mux, adminapi.RotateTopicKey,
		func(ctx context.Context, _ adminapi.Filter, in adminapi.TopicKeyRotation) (adminapi.None, error) {
			return adminapi.None{}, n.rotateKey(ctx, metadata.KeyRotation{Topic: in.Topic, ValidateOnly: in.ValidateOnly})
		})
}

func (n *Node) waitingDeletions(context.Context, adminapi.Filter, adminapi.None) (map[int32]int, error) {
	counts := map[int32]int{}
	if store := n.znodes(); store != nil {
		for id, b := range store.ZooKeeperStatus().AwaitedBrokers {
			counts[id] = len(b.Topics)
		}
	}
	return counts, nil
}

func (n *Node) keyStatus(ctx context.Context, _ adminapi.Filter, _ adminapi.None) (metadata.KeyStatus, error) {
	status, err := n.store.KeyStatus(ctx)
	if err == nil && status.InUse != "" {
		status.MetadataSnapshot = n.tiering.MetadataSnapshotKey(ctx)
	}
	return status, err
}

func (n *Node) rotateKey(ctx context.Context, r metadata.KeyRotation) error {
	if err := n.store.Supports(metadata.Encryption); err != nil {
		return err
	}
	return n.store.RotateKey(ctx, r)
}

func (n *Node) securityFacts(context.Context, adminapi.Filter, adminapi.None) (*facts.Broker, error) {
	f := n.broker.SecurityFacts()
	f.Listeners = append(f.Listeners, n.listenerFacts()...)
	f.Weaknesses = append(f.Weaknesses, keyFileWeaknesses(n.opts.Config, n.operatorKeys.Known())...)
	f.Weaknesses = append(f.Weaknesses, n.znodeWeaknesses()...)
	c := n.broker.Config().Broker()
	f.HasObjectStore = c.RemoteStorageURL != ""
	for _, proxy := range c.TrustedProxies {
		f.TrustedProxies = append(f.TrustedProxies, proxy.String())
	}
	for _, m := range n.store.Image().Mirrors() {
		f.Mirrors = append(f.Mirrors, facts.Mirror{Name: m.Name, From: m.From, CopiesACLs: m.ACLs && !m.Closed})
	}
	return f, nil
}

// checkNames reveals names of the directory and of the list of groups, so Describe alone is not enough.
func (n *Node) checkNames(_ context.Context, may adminapi.Filter, q facts.NameQuestion) (map[string]facts.NameFinding, error) {
	if may(acl.DescribeConfigs, acl.Cluster()) || may(acl.Alter, acl.Cluster()) {
		return n.broker.Parts().Security.CheckNames(n.securitySummary(), q), nil
	}
	return nil, protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "this user lacks DescribeConfigs on the cluster")
}

// securitySummary describes the authorizer and all listeners.
func (n *Node) securitySummary() *facts.Summary {
	s := n.broker.SecurityFacts().Summary
	s.Listeners = append(s.Listeners, n.listenerFacts()...)
	return &s
}

// listenerFacts describes the protection of the controller listener, the HTTP listeners and the administration port.
func (n *Node) listenerFacts() (all []facts.Listener) {
	if n.cluster != nil && n.cluster.facts != nil {
		all = append(all, n.cluster.facts())
	}
	for _, s := range n.http.Servers() {
		all = append(all, s.Facts())
	}
	if n.adminPort != nil {
		all = append(all, facts.Listener{Name: adminPortName, Kind: "HTTP", Address: n.adminPort.Address(), Encryption: "none",
			Logins: []string{"none"}, AllowsAnonymous: true})
	}
	return all
}
