package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/broker/lifecycle"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Start registers the broker with the metadata store, makes it leader or follower of its partitions as the metadata says,
// and loads the coordinators' partitions. It accepts connections last, so that every client that can connect is served.
func (b *Broker) Start(ctx context.Context) error {
	if err := b.register(ctx); err != nil {
		return err
	}
	if err := b.applyAndSubscribeMetadata(ctx); err != nil {
		return err
	}
	b.warnOfIgnoredCordon()
	if err := b.checkBrokersAreKnown(); err != nil {
		return err
	}
	seeded, err := b.security.SeedScramUsers(ctx, b.Metadata)
	if err != nil {
		return err
	}
	if b.opts.Clustered {
		if err := b.node.Unfence(ctx); err != nil {
			return err
		}
		b.node.KeepAlive()
	}
	// Open the audit log after Unfence, because its topic cannot be created while all brokers are fenced.
	if err := b.openAudit(ctx, b.opts.Config.Broker().Audit); err != nil {
		return err
	}
	if seeded != nil {
		b.Audit.RecordAsync(*seeded)
	}
	if b.opts.OnServing != nil {
		b.opts.OnServing(b)
	}
	if !b.logs.WasClean() {
		b.backFromCrash = time.Now()
	}
	b.security.Start()
	b.Sockets.Serve()
	b.monitors.Go(func() { b.requestLog.Run(b.Ctx) })
	b.monitors.Go(func() { b.drift.Run(b.Ctx) })
	b.monitors.Go(func() { b.tenants.Run(b.Ctx) })
	b.monitors.Go(func() { b.review.Run(b.Ctx) })
	b.usage.Start()
	b.ready.Store(true)
	return nil
}

func (b *Broker) register(ctx context.Context) (err error) {
	// Clients are refused during a long wait. A controller that directs the broker must reach it as soon as it has registered.
	if b.directed == nil && b.Metadata.Supports(metadata.QuickRegistration) != nil {
		err = b.Sockets.RefuseDuring(ctx, b.node.Register)
	} else {
		err = b.node.Register(ctx)
	}
	if err == nil && !b.opts.Clustered { // in a cluster, Unfence does this
		b.node.AssignDirs(ctx)
	}
	return err
}

// warnOfIgnoredCordon warns if all data directories are cordoned, and the controller does not know it.
func (b *Broker) warnOfIgnoredCordon() {
	image, c := b.Image(), b.Config()
	if self := image.Broker(b.NodeID); self != nil && !image.IsCordoned(self) && len(c.CordonedDirs()) == len(c.Broker().LogDirs) {
		b.Logger.Warn("all data directories are cordoned, but this broker still gets new replicas: "+
			"to prevent that, it needs controllers of Barnabas, or metadata.version 4.3-IV0",
			"key", metadata.CordonedDirsKey)
	}
}

// applyAndSubscribeMetadata applies the present metadata and subscribes to its changes.
func (b *Broker) applyAndSubscribeMetadata(ctx context.Context) error {
	b.unsubscribe = []func(){
		b.Metadata.Subscribe(b.peers.Apply),
		b.Metadata.Subscribe(b.applyChange),
		b.Metadata.Subscribe(b.applySecurityChanges),
	}
	if err := b.updates.wait(ctx); err != nil { // a broker does not begin to serve without its replicas
		return err
	}
	b.cluster = lifecycle.NewClusterMetrics(b.NodeID, b.Metadata)
	if b.directed != nil {
		b.directed.Direct(b.submitControllerCommands)
	}
	if err := b.Config().CheckProfile(); err != nil {
		return fmt.Errorf("a dynamic setting violates security.profile: %w; start a broker with security.profile=default and delete the setting", err)
	}
	// With ZooKeeper, waiting for the coordinators could deadlock. This broker may already lead a coordinator's partition,
	// the coordinator finishes loading only when that partition is replicated, and followers cannot fetch until this broker
	// accepts connections.
	if b.directed != nil {
		return nil
	}
	return b.waitForCoordinators(ctx)
}

// waitForCoordinator waits until the coordinator that keeps its state in a topic has loaded the partitions that this
// broker leads. It returns at once if the topic has no coordinator.
func (b *Broker) waitForCoordinator(ctx context.Context, topic string) error {
	if c := b.coordinatorOf(topic); c != nil {
		return c.WaitLoaded(ctx)
	}
	return nil
}

// waitForCoordinators waits until all coordinators have loaded the partitions that this broker leads.
func (b *Broker) waitForCoordinators(ctx context.Context) error {
	for _, topic := range []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic} {
		if err := b.waitForCoordinator(ctx, topic); err != nil {
			return fmt.Errorf("load the coordinator of %s: %w", topic, err)
		}
	}
	return nil
}

// StopServing hands over the broker's leaderships and closes its listeners. Open connections are served until Close. A
// second call does nothing.
func (b *Broker) StopServing(ctx context.Context) {
	b.stopServing.Do(func() {
		b.node.Resign(ctx)
		b.ready.Store(false)
		b.Sockets.CloseListeners()
	})
}

// Disconnect is StopServing for a broker whose metadata no longer changes. Its leaderships and ACLs may be out of date, so it
// closes all connections at once, also while StopServing is under way. The controller elects other leaders as after a crash.
func (b *Broker) Disconnect() {
	b.ready.Store(false)
	b.Sockets.CloseListeners()
	b.Sockets.CloseConnections("", nil)
	b.stopServing.Do(func() {}) // no hand-over follows
}

// Close calls StopServing, and then closes the coordinators, the connections and the partitions. The caller closes the logs
// and the store.
func (b *Broker) Close(ctx context.Context) error {
	b.StopServing(ctx)
	if b.groups != nil {
		b.groups.Close()
	}
	if b.transactions != nil {
		b.transactions.Close()
	}
	if b.shares != nil {
		b.shares.Close()
		b.offsets.Close()
		b.epochs.remote.Close()
	}
	if b.backlogs != nil {
		b.backlogs.Close()
	}
	b.usage.Observe() // while the connections are still open
	b.Sockets.Close()
	defer b.usage.Close()
	if b.stopCoverage != nil {
		b.stopCoverage()
	}
	b.Audit.Finish()
	if b.auditTopic != nil {
		b.auditTopic.flushAndStop()
	}
	defer func() {
		if err := b.Audit.Close(); err != nil {
			b.Logger.Error("cannot close the audit log", "err", err)
		}
	}()
	b.cancel()
	b.monitors.Wait()
	for _, unsubscribe := range b.unsubscribe {
		unsubscribe()
	}
	_ = b.updates.wait(context.WithoutCancel(ctx)) // the replicas cannot close during a change; the node limits the whole stop
	if b.cluster != nil {
		b.cluster.Close()
	}
	if b.Replicas != nil {
		b.Replicas.Close()
	}
	done := make(chan struct{})
	go func() {
		b.Sockets.Wait()
		if b.groupAPIs != nil {
			b.admin.Wait()
			b.node.Wait()
			b.groupAPIs.Wait()
			b.shares.Wait()
			b.peers.Wait()
		}
		b.security.Close()
		close(done)
	}()
	select {
	case <-done:
		b.telemetry.Close()
		return nil
	case <-ctx.Done():
		return fmt.Errorf("some background tasks did not finish: %w", ctx.Err())
	}
}
