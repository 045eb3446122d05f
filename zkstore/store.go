package zkstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/barnabas-broker/barnabas/internal/base/failover"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options configure a Store. Connect and NodeID are required. Defaults are given after the semicolon.
type Options struct {
	Connect        string                        // zookeeper.connect
	SessionTimeout time.Duration                 // zookeeper.session.timeout.ms; 18 s
	ConnectTimeout time.Duration                 // zookeeper.connection.timeout.ms; SessionTimeout
	TLS            func(host string) *tls.Config // returns the TLS config for each new connection; nil means no TLS
	SASL           sasl.Mechanism                // for logging in to ZooKeeper; nil means no login
	SetACL         bool                          // zookeeper.set.acl: only clients with this broker's credentials may write
	// RequireProtection makes Open return the error of [Store.CheckProtection].
	RequireProtection bool
	NodeID            int32
	ClusterID         string // the expected id; "" accepts any cluster, or generates an id for a new one
	// CloseIfNew closes the cluster to Apache Kafka if this store generates its id, and no broker has used the znodes before.
	CloseIfNew bool
	// IsShort is set if the broker has a log that lacks records which it had, and reports whether that is so for a partition. Open then
	// waits a while for the other replicas in sync.
	IsShort func(protocol.TopicPartition) bool
	// LacksLog is set if a data directory of the broker is new or was removed. It reports whether the broker has no log of a partition.
	// Open may then return an [EmptyDiskError].
	LacksLog   func(protocol.TopicPartition) bool
	Controller controller.Options
	// A controller balances leaders every RebalanceInterval (leader.imbalance.check.interval.seconds; 300 s), unless
	// NoRebalance is set (auto.leader.rebalance.enable=false). A broker gets its leaderships back if other brokers lead more
	// than ImbalancePercentage of its preferred partitions (leader.imbalance.per.broker.percentage).
	RebalanceInterval   time.Duration
	ImbalancePercentage int
	NoRebalance         bool
	NoTopicDeletion     bool            // delete.topic.enable=false: the controller ignores deletions that tools request
	Passwords           PasswordEncoder // encrypts this broker's own passwords
	// MoveVoters are the sorted ids of the embedded store's voters, if this broker is prepared to leave ZooKeeper. The caller must
	// then call [Store.AwaitMove].
	MoveVoters []int32
	// Dial connects to the inter-broker listener of another broker. If it is nil, the store contacts no other broker.
	Dial   func(ctx context.Context, broker *metadata.Broker) (Conn, error)
	Logger *slog.Logger // nil discards the output

	// These outlast the sessions that are made with these options.
	events   *sessionEvents
	rotation *failover.Rotation
}

// Conn carries requests to another broker, in the highest version that both support.
type Conn interface {
	Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error)
	Close() error
}

// Store implements [metadata.Store] on ZooKeeper.
//
// A store is in one of three states:
//
//   - It follows: another broker is the controller, or none is. See beginFollowing.
//   - It is the controller: its session has created the ephemeral znode /controller. See startAsController.
//   - Its session has expired. It keeps the last image, and renewSession retries until there is a new session.
//
// findOrBecomeController chooses between the first two, at the start of each session and whenever /controller changes.
//
// Invariant: a change that this broker decides is published only after ZooKeeper has accepted it. The image may lag behind
// ZooKeeper, but it is never ahead.
//
// The image has two parts with a lock each, so that work on topics never holds up a revocation. ACLs, users, quotas and tokens
// change under security.mu, and all else under mu. Lock order: commandTurn, mu or security.growing,
// securityFollower.mu, security.mu, publishing.
type Store struct {
	metadata.UnsupportedCommands

	// Constant after Open.
	opts      Options
	logger    *slog.Logger
	publisher *metadata.Publisher
	link      *controllerLink
	topicLink *controllerLink // for forwardCreation, which must not delay changes of ISRs
	failed    chan error
	closing   chan struct{}
	closeOnce sync.Once
	wg        sync.WaitGroup

	// isController is true while this broker is the controller. Written with mu held.
	// It can still be true after another broker has taken over, so safety does not rest on it: transaction.commit checks
	// epochVersion in ZooKeeper, which every election changes.
	isController atomic.Bool
	// followsApache is true if the last controller that this broker has followed runs Apache Kafka. Written with mu held.
	followsApache atomic.Bool
	// currentSession holds the same value as the session field, for goroutines that must not wait for mu.
	currentSession atomic.Pointer[session]
	// mayBeReplaced is true while other brokers may have taken over this broker's partitions: from the end of a session
	// until the controller has sent this broker's current leaderships.
	mayBeReplaced atomic.Bool
	// reportedFailedDirs, reportedFailedReplicas and reportedRecoveries record what has been reported to the controller: the number of failed
	// directories, the replicas that failed individually, and the number of replicas that returned to service.
	reportedFailedDirs     atomic.Int32
	reportedFailedReplicas atomic.Pointer[[]protocol.TopicPartition]
	reportedRecoveries     atomic.Int64
	// isWithdrawn is true while the broker stays unregistered; see SetWithdrawn.
	isWithdrawn atomic.Bool
	// isStopping is true from the beginning of the broker's hand-over; see SetStopping.
	isStopping atomic.Bool
	// hasLostZnode is true from the moment the broker finds its znode gone until it has registered again. It stays false while
	// ZooKeeper is not reached.
	hasLostZnode atomic.Bool
	// isDisplaced is the result of IsStale.
	isDisplaced atomic.Bool
	// balanceTimer fires when leaders are to be balanced.
	balanceTimer *time.Timer

	// removalWake holds one token while the znodes of a deleted topic may be ready for removal.
	removalWake chan struct{}

	// awaitedBrokers is what Store.deletions waits for. Written with mu held.
	awaitedBrokers atomic.Pointer[map[int32]metadata.AwaitedBroker]

	recentChanges recentChanges

	openZnodes atomic.Pointer[OpenZnodesError]

	offsets offsetsBudget
	// offsetRequests limits the requests for the offsets of all clients together, so that a revocation waits behind few of them.
	offsetRequests semaphore

	// commandTurn is held by the one goroutine of withLock that waits for mu, or holds it.
	commandTurn semaphore

	move moveView

	security securityCache
	// follower belongs to the last session that has read all security data.
	follower atomic.Pointer[securityFollower]

	// publishing is held while an image is made the current one, and never during a request to ZooKeeper.
	publishing sync.Mutex
	// published holds a channel that is closed and replaced after each new image.
	published atomic.Pointer[chan struct{}]

	// mu serializes changes of brokers, topics and settings, from the decision to the publication of the new image. It is held
	// during requests to ZooKeeper. Reading the image needs no lock.
	mu           sync.Mutex
	closed       bool
	session      *session
	controller   *controller.Controller
	epochVersion int32 // version of the znode /controller_epoch; the controller's writes check it
	registration *metadata.BrokerRegistration
	brokerEpoch  int64 // epoch of this broker's registration
	lastSession  int64 // the id of this process's session before the current one, or 0
	registered   int64 // the highest broker epoch seen so far
	// previousOwner is the last content that another process had in the znode of this broker's id, or nil.
	previousOwner []byte
	// clusterCtime is the Ctime of the znode /cluster/id in the first session, or 0 before that.
	clusterCtime int64
	// applyReplicaCommands executes commands for this broker's replicas. It is nil until Direct is called.
	applyReplicaCommands func(*metadata.Image, []metadata.ReplicaCommand) []error
	// updaters has an entry for each other broker, while this broker is the controller.
	updaters map[int32]*brokerUpdater
	// progress is closed and replaced when a broker acknowledges an image.
	progress chan struct{}
	// takeoverFinished is true once this controller has completed what the previous one left unfinished.
	takeoverFinished bool
	deletions        map[string]*deletedTopic // topic deletions in progress, by topic name
	// deletedWithoutUs is nil except during readAllMetadata of a new session; see readDeletionsWithoutUs.
	deletedWithoutUs map[string]bool
	// awaitedRemovals has the deletions whose names a client waits for. Store.removalLoop takes them before all others, and
	// drops repeated ones.
	awaitedRemovals []*deletedTopic
	// reassignmentMzxid identifies the last reassignment request of an admin tool that this controller has started. It
	// is the Mzxid (last modification id) of the request's znode, or 0 if there is no request.
	reassignmentMzxid int64
}

// errNotController says that another controller has taken over.
var errNotController = errors.New("another broker is the controller")

// setDefaults sets the defaults.
func (opts *Options) setDefaults() {
	opts.SessionTimeout = cmp.Or(opts.SessionTimeout, 18*time.Second)
	opts.ConnectTimeout = cmp.Or(opts.ConnectTimeout, opts.SessionTimeout)
	opts.RebalanceInterval = cmp.Or(opts.RebalanceInterval, 300*time.Second)
	opts.events = new(sessionEvents)
	opts.rotation = cmp.Or(opts.rotation, failover.NewRotation(net.DefaultResolver))
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
}

// Open connects to ZooKeeper, becomes the cluster's controller if there is none, and reads all metadata. If another process is
// registered with the broker's id, Open first waits for its session to expire, and may return an [IDInUseError].
func Open(ctx context.Context, opts Options) (*Store, error) {
	opts.setDefaults()
	opts.Controller.LocalBroker = opts.NodeID
	opts.Controller.TenantsNeedLevel = true
	s := &Store{opts: opts, logger: opts.Logger, publisher: metadata.NewPublisher(metadata.EmptyImage()), failed: make(chan error, 1), link: newControllerLink(),
		closing: make(chan struct{}), controller: controller.New(opts.Controller), updaters: map[int32]*brokerUpdater{},
		progress: make(chan struct{}), deletions: map[string]*deletedTopic{}, balanceTimer: time.NewTimer(opts.RebalanceInterval),
		removalWake: make(chan struct{}, 1)}
	s.security.controller = controller.New(controller.Options{Budget: opts.Controller.Budget})
	s.topicLink = newControllerLink()
	s.security.growing = make(semaphore, 1)
	s.commandTurn = make(semaphore, 1)
	s.offsets.creating = make(semaphore, 1)
	s.offsetRequests = make(semaphore, maxReads)
	s.security.znodes = map[string][]metadata.ACL{}
	s.published.Store(new(make(chan struct{})))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.publishAwaitedBrokers()
	err := s.beginSession(ctx)
	for errors.Is(err, errWaitInterrupted) { // as at the beginning, the start fails only if ZooKeeper stays down for ConnectTimeout
		s.session.close()
		err = s.beginSession(ctx)
	}
	if err != nil {
		if s.session != nil {
			s.session.close()
		}
		return nil, err
	}
	s.wg.Go(s.watchLoop)
	s.wg.Go(s.removalLoop)
	s.wg.Go(s.protectionLoop)
	return s, nil
}

// Image implements metadata.Store.
func (s *Store) Image() *metadata.Image { return s.publisher.Image() }

// Subscribe implements metadata.Store.
func (s *Store) Subscribe(fn func(*metadata.Delta, *metadata.Image)) (cancel func()) {
	return s.publisher.Subscribe(fn)
}

// Supports implements metadata.Store.
func (s *Store) Supports(c metadata.Capability) error {
	if isClosedCluster(s.Image()) {
		return metadata.StoreClosedZooKeeper.Supports(c)
	}
	return metadata.StoreZooKeeper.Supports(c)
}

// Failed returns a channel that receives a fatal error. This store never sends one: it waits for ZooKeeper, however long the
// outage lasts.
func (s *Store) Failed() <-chan error { return s.failed }

// Close implements metadata.Store. It ends the session, which notifies the other brokers that the broker is gone.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		close(s.closing)
		session := s.currentSession.Load()
		session.close() // before locking mu, because the holder of mu may be blocked on ZooKeeper
		s.mu.Lock()
		s.closed = true
		for _, d := range s.updaters {
			d.cancel()
		}
		if s.session != session {
			s.session.close() // a new session began before mu was free
		}
		s.mu.Unlock()
		s.link.close()
		s.topicLink.close()
		s.wg.Wait()
	})
	return nil
}

// aclFor returns the ZooKeeper ACL of a znode. With SetACL only this broker's credentials may write a znode, or read one
// that has secrets.
func (s *Store) aclFor(path string) []zk.ACL {
	if !s.opts.SetACL || path == consumersPath {
		return zk.WorldACL(zk.PermAll)
	}
	return protectedACL(path, zk.AuthACL(zk.PermAll)...)
}

// beginSession connects, finds out which broker is the controller or becomes it, registers the broker again if it was
// registered, and updates the image from ZooKeeper.
func (s *Store) beginSession(ctx context.Context) error {
	connecting, cancel := context.WithTimeout(ctx, s.opts.ConnectTimeout)
	defer cancel()
	session, err := connect(connecting, &s.opts)
	if err != nil {
		return err
	}
	if s.session != nil { // commits of offsets use the new session at once
		session.moveFence.Store(s.session.moveFence.Load())
	}
	s.session = session
	s.currentSession.Store(session)
	s.wg.Go(func() { session.endWhenAbandoned(s.opts) })
	if err := s.session.ensurePaths(s.aclFor, slices.Concat(basePaths, aclDirs())...); err != nil {
		return err
	}
	clusterID, err := s.clusterID()
	if err != nil {
		return err
	}
	if s.Image().ClusterID() == "" { // only in the first session: open znodes must not end a running broker
		if err := s.updateProtection(); err != nil && s.opts.RequireProtection {
			return err
		}
	}
	if _, err := s.checkMove(true); err != nil {
		return err
	}
	// A process that may be a copy of a running broker must not become the controller, or write that broker's passwords.
	if s.Image().ClusterID() == "" {
		if err := s.awaitFreeID(ctx, clusterID, s.opts.NodeID); err != nil {
			return err
		}
	}
	if _, err := s.checkOwnZnode(); err != nil {
		return err
	}
	// The check runs in the first session, before this broker can become the controller.
	if (s.opts.LacksLog != nil || s.opts.IsShort != nil) && s.Image().ClusterID() == "" {
		if err := s.awaitLeavingISRs(ctx, clusterID); err != nil {
			return err
		}
	}
	// An unreadable znode of settings is reported when the settings are read.
	if err := s.reencryptPasswords(); err != nil && !isUnusable(err) {
		return err
	}
	if s.Image().ClusterID() == "" { // only in the first session
		if err := s.checkRequiredPasswords(); err != nil && !isUnusable(err) {
			return err
		}
	}
	if err := s.apply([]metadata.Record{&metadata.ClusterIDRecord{ClusterID: clusterID}}); err != nil {
		return err
	}
	if err := s.beginFollowingSecurity(session); err != nil {
		return err
	}
	// The controller is settled, and all metadata read, before the broker registers. A controller sends commands as soon as it
	// sees the registration.
	if err := s.findOrBecomeController(ctx, true); err != nil {
		return err
	}
	if s.registration != nil && !s.staysUnregistered() {
		if _, err := s.register(ctx, s.registration); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) reader() *reader {
	r := &reader{session: s.session, image: s.Image(), readable: s.decryptPasswords, isDeleted: func(topic string) bool { return s.deletions[topic] != nil }}
	r.skip = func(err error) { s.logger.Error("a znode is ignored until it is repaired", "err", err) }
	r.ownConfig = s.ownConfigPath()
	if s.isController.Load() {
		s.enableTopicRepair(r)
	}
	// Before registration an unreadable topic must be an error. If it were skipped, the broker would assume that the topic's
	// logs belong to no topic, and rename them as stray logs.
	if s.registration != nil {
		r.unclear = r.skip
	}
	return r
}

// enableTopicRepair lets a reader add missing ids and znodes to topics, which only the controller may do.
func (s *Store) enableTopicRepair(r *reader) {
	r.giveID = s.assignTopicID
	r.prepare = func(path string) error { return s.session.ensurePaths(s.aclFor, path+"/partitions") }
}

// assignTopicID writes an id into the znode of a topic that has none. It uses the topic's id in the image if there is one, and
// otherwise a new id.
func (s *Store) assignTopicID(path string, node *topicNode, version int32, known *metadata.Topic) (id protocol.UUID, err error) {
	if known != nil {
		id = known.GivenID()
	}
	if id.IsZero() {
		newID := s.opts.Controller.NewUUID
		if newID == nil {
			newID = protocol.NewUUID
		}
		id = newID()
	}
	changed := topicNode{Version: 3, TopicID: id.String(), Partitions: node.Partitions, Adding: node.Adding, Removing: node.Removing}
	if changed.Adding == nil {
		changed.Adding = map[string][]int32{}
	}
	if changed.Removing == nil {
		changed.Removing = map[string][]int32{}
	}
	responses, err := s.session.multi(&zk.CheckVersionRequest{Path: controllerEpochPath, Version: s.epochVersion},
		&zk.SetDataRequest{Path: path, Data: encode(&changed), Version: version})
	if err != nil && len(responses) > 0 && responses[0].Error != nil {
		return id, errNotController
	}
	return id, err
}

// errDataLost says that ZooKeeper no longer has the cluster that this process has read from it.
var errDataLost = errors.New("the znode " + clusterIDPath + " is gone or was created anew, so ZooKeeper has lost this cluster's data: " +
	"the broker keeps its ACLs and topics until ZooKeeper is restored or the broker is restarted")

// clusterID reads the cluster id from ZooKeeper. In the first session it creates the id if there is none. A later session must
// find the same znode, because an empty ZooKeeper would remove every Deny and every topic from the image. The id alone is no
// proof: a broker that starts writes the one of its data directories.
func (s *Store) clusterID() (string, error) {
	for range maxAttempts {
		data, stat, err := s.session.get(clusterIDPath)
		if err != nil {
			return "", err
		}
		isSameZnode := stat != nil && stat.Ctime == s.clusterCtime
		if s.clusterCtime != 0 && !isSameZnode {
			return "", errDataLost
		}
		if data != nil {
			var node clusterIDNode
			if err := decode(clusterIDPath, data, &node); err != nil {
				return "", err
			}
			if s.opts.ClusterID != "" && node.ID != s.opts.ClusterID {
				return "", fmt.Errorf("the data directories belong to cluster %s, and ZooKeeper at %s to cluster %s", s.opts.ClusterID, s.opts.Connect, node.ID)
			}
			s.clusterCtime = stat.Ctime
			return node.ID, nil
		}
		if err := s.session.ensurePaths(s.aclFor, "/cluster"); err != nil {
			return "", err
		}
		id := s.opts.ClusterID
		if id == "" {
			id = protocol.NewUUID().String()
		}
		closing, err := s.closingOfNewCluster()
		if err != nil {
			return "", err
		}
		creation := &zk.CreateRequest{Path: clusterIDPath, Data: encode(&clusterIDNode{Version: "1", ID: id}), Acl: s.aclFor(clusterIDPath)}
		_, err = s.session.multi(append([]any{creation}, closing...)...)
		if err != nil && !errors.Is(err, zk.ErrNodeExists) && !errors.Is(err, errUnknown) {
			return "", err
		}
	}
	return "", errTooManyAttempts(clusterIDPath)
}

// apply publishes a new image for records that are already reflected in ZooKeeper. The caller must hold mu.
func (s *Store) apply(records []metadata.Record) error {
	if len(records) == 0 {
		return nil
	}
	image := s.Image()
	draft := metadata.NewDraft(image)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			return err
		}
	}
	next, delta := draft.Finish(s.nextVersion())
	s.publish(delta, next)
	return nil
}

// publish makes image the current one, after applying the changes to this broker's replicas. The caller must hold mu.
func (s *Store) publish(delta *metadata.Delta, image *metadata.Image) {
	commands := delta.ReplicaCommands(s.opts.NodeID)
	if s.isController.Load() {
		for i := range commands {
			if c := &commands[i]; c.TopicDeleted && s.deletions[c.Topic] == nil {
				c.Delete = false // keep the log: the znode is gone, but no deletion was requested
			}
		}
	} else {
		commands = slices.DeleteFunc(commands, func(c metadata.ReplicaCommand) bool {
			return !stopsWithoutController(c, image, s.opts.NodeID, s.mayBeReplaced.Load())
		})
		for i := range commands {
			commands[i].Delete = false
			commands[i].SetsAside = s.hasMissedDeletion(commands[i], image)
		}
	}
	s.commandLocalReplicas(image, commands)
	s.publishing.Lock()
	if current := s.Image(); current != delta.Before {
		delta = delta.WithSecurityOf(current)
	}
	s.publishLocked(delta)
	s.publishing.Unlock()
	if delta.Controller {
		s.link.cancelRequest()
		s.topicLink.cancelRequest()
	}
	if s.isController.Load() && len(delta.Brokers) > 0 {
		s.reconcileUpdaters()
	}
	if s.reassignmentMzxid != 0 && len(delta.Partitions)+len(delta.TopicsDeleted) > 0 {
		s.session.noteChange(reassignPath) // the reassignments may be complete now
	}
}

// publishLocked makes delta.After the current image. The caller must hold publishing.
func (s *Store) publishLocked(delta *metadata.Delta) {
	s.publisher.Publish(delta, delta.After)
	close(*s.published.Swap(new(make(chan struct{}))))
}

// nextVersion returns the version of the next image. It is at least the epoch of every broker, because a broker counts as
// caught up only when its image version has reached its epoch.
func (s *Store) nextVersion() int64 { return max(s.Image().Version()+1, s.registered) }

// decideAndWrite makes a decision based on the newest image, writes the result to ZooKeeper and publishes it. If ZooKeeper has
// changed since the image was built, it reads the change and decides again. The caller must hold mu.
func (s *Store) decideAndWrite(decide decision) error {
	for range 5 {
		image := s.Image()
		records, err := decide(s.controller, image, s.nextVersion())
		if err != nil || len(records) == 0 {
			return err
		}
		draft := metadata.NewDraft(image)
		for _, r := range records {
			if err := draft.Apply(r); err != nil {
				s.logger.Error("a record from the controller cannot be applied to the current metadata", "err", err)
				return protocol.ErrUnknownServerError
			}
		}
		next, delta := draft.Finish(s.nextVersion())
		// The next image is valid but not published. It is dropped unless ZooKeeper accepts the whole change.
		err = s.write(delta)
		var stale *staleError
		var rejected *rejectedError
		switch {
		case err == nil:
			s.publish(delta, next)
			if len(delta.TopicsDeleted) > 0 {
				s.wakeRemoval()
			}
			return nil
		case errors.Is(err, errNotController):
			s.isController.Store(false)
			s.session.noteChange(controllerPath) // find out which broker is the controller now, if any
			return protocol.ErrNotController
		case errors.As(err, &stale):
			if err := s.apply(stale.records); err != nil {
				return err
			}
		case errors.As(err, &rejected):
			if rejected.isPartial {
				if err := s.reload(); err != nil {
					s.logger.Warn("the metadata could not be read from ZooKeeper", "err", err)
				}
			}
			return rejected
		case isConflict(err):
			// Another program has written to the same znodes. Read them, and decide again.
			s.logger.Info("concurrent change in ZooKeeper; retrying the controller's decision", "err", err)
			if err := s.reload(); err != nil {
				return protocol.ErrRequestTimedOut
			}
		default:
			s.logger.Warn("the metadata could not be written to ZooKeeper", "err", err)
			if errors.Is(err, errUnknown) { // the response was lost, so the write may have succeeded
				if err := s.reload(); err != nil {
					s.logger.Warn("the metadata could not be read from ZooKeeper", "err", err)
				}
			}
			return protocol.ErrRequestTimedOut
		}
	}
	return protocol.ErrRequestTimedOut
}

// reload updates topics and settings from ZooKeeper. The caller must hold mu.
func (s *Store) reload() error {
	if err := s.session.barrier(); err != nil { // a write whose response was lost may still be under way
		return err
	}
	r := s.reader()
	if !s.isController.Load() {
		records, err := readSequentially(r.readBrokerConfigs, r.readAllGroupConfigs)
		if err != nil {
			return err
		}
		return s.apply(records)
	}
	records, err := r.readAll()
	if err != nil {
		return err
	}
	changed, err := r.rereadKnownTopics()
	if err != nil {
		return err
	}
	return s.apply(append(records, changed...))
}

// HasSession reports whether the session in which this broker has got its roles is certainly alive. It is false from the moment the
// session may have expired until the controller has sent the current roles. It takes no lock.
func (s *Store) HasSession() bool {
	return !s.mayBeReplaced.Load() && !s.move.isCommitted.Load() && s.currentSession.Load().lease.isCertainlyAlive()
}

// commandLocalReplicas executes commands for this broker's own replicas.
func (s *Store) commandLocalReplicas(image *metadata.Image, commands []metadata.ReplicaCommand) {
	if s.applyReplicaCommands != nil && len(commands) > 0 {
		s.applyReplicaCommands(image, commands)
	}
}

// Direct sets the function that executes the controller's commands for the replicas of this broker. The errors of f
// are in the order of the commands.
func (s *Store) Direct(f func(*metadata.Image, []metadata.ReplicaCommand) []error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applyReplicaCommands = f
	if s.isController.Load() {
		image := s.Image()
		s.commandLocalReplicas(image, metadata.Diff(metadata.EmptyImage(), image).ReplicaCommands(s.opts.NodeID))
	}
}

// decision computes the records for a metadata change, based on the image m.
type decision func(c *controller.Controller, m *metadata.Image, version int64) ([]metadata.Record, error)

// runAsController executes a command that only the controller may decide. It returns when ctx ends, even if there is no result yet.
func (s *Store) runAsController(ctx context.Context, decide decision) error {
	return s.withLock(ctx, func() error {
		if !s.isController.Load() {
			return protocol.ErrNotController
		}
		hasDecided := false
		err := s.decideBehindBarrier(ctx, s.requireController(func(c *controller.Controller, m *metadata.Image, version int64) ([]metadata.Record, error) {
			hasDecided = true
			return decide(c, m, version)
		}))
		// If the session ends while the command waits at the barrier, nothing is written, and the role is lost. With this error, a
		// client asks the successor.
		if !hasDecided && s.session.dead.Load() {
			return protocol.ErrNotController
		}
		return err
	})
}

// runAndAwaitDelivery is like run, but for changes that clients expect to see on other brokers. It waits, for a bounded time, until
// the other brokers have acknowledged them.
func (s *Store) runAndAwaitDelivery(ctx context.Context, decide decision) error {
	ctx, cancel := s.whileClientWaits(ctx)
	defer cancel()
	err := s.runAsController(ctx, decide)
	switch {
	case err == nil:
		s.awaitDelivery(ctx)
	case errors.Is(err, protocol.ErrRequestTimedOut) && errors.Is(context.Cause(ctx), protocol.ErrNotController):
		return protocol.ErrNotController
	}
	return err
}

// requireController makes a decision fail with ErrNotController while this broker is not the controller.
func (s *Store) requireController(decide decision) decision {
	return func(c *controller.Controller, m *metadata.Image, version int64) ([]metadata.Record, error) {
		if !s.isController.Load() {
			return nil, protocol.ErrNotController
		}
		return decide(c, m, version)
	}
}

// changeAsController is like Store.decideAndWrite, but fails unless this broker is the controller. The caller must hold mu.
func (s *Store) changeAsController(decide decision) error {
	return s.decideAndWrite(s.requireController(decide))
}

// runOnAnyBroker is like Store.runAsController, but for changes that any broker may write to ZooKeeper itself.
func (s *Store) runOnAnyBroker(ctx context.Context, decide decision) error {
	isObsolete := s.newObsoleteCheck(ctx)
	return s.withLock(ctx, func() error {
		return s.decideBehindBarrier(ctx, func(c *controller.Controller, m *metadata.Image, version int64) ([]metadata.Record, error) {
			if isObsolete() {
				return nil, protocol.ErrRequestTimedOut
			}
			return decide(c, m, version)
		})
	})
}

// decideBehindBarrier is Store.decideAndWrite for a command, which must see all that was acknowledged before it. The caller must
// hold mu.
func (s *Store) decideBehindBarrier(ctx context.Context, decide decision) error {
	if err := s.catchUp(); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return protocol.ErrRequestTimedOut
	}
	return s.decideAndWrite(decide)
}

// withLock calls f with mu held. It returns as soon as ctx ends, because the goroutine that holds mu may be blocked on
// ZooKeeper. After a timeout, f may still be running.
func (s *Store) withLock(ctx context.Context, f func() error) error {
	if ctx.Err() != nil {
		return protocol.ErrRequestTimedOut
	}
	// The wait for a mutex cannot be cancelled. Without the turn, each command that times out during an outage of ZooKeeper would
	// leave a goroutine behind.
	if err := s.commandTurn.acquire(ctx); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() {
		defer s.commandTurn.release()
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case s.closed:
			done <- metadata.ErrClosed
		case ctx.Err() != nil:
			done <- protocol.ErrRequestTimedOut
		default:
			done <- f()
		}
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return protocol.ErrRequestTimedOut
	}
}
