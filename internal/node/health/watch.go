package health

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/txn/hanging"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// interval is the time between two checks.
const interval = 2 * time.Second

// Sources give a [Watch] access to the state of the broker. All fields are required unless they say otherwise. Any goroutine may call Dirs,
// OfflineReplicas, Certificates, Settings and RefreshSettings.
type Sources struct {
	// IsControllerOnly is true on a node without a broker. It needs only NodeID, Store, NextStart and Logger.
	IsControllerOnly bool
	NodeID           int32
	Store            metadata.Store
	Dirs             func() []log.DirStatus
	Certificates     func() []Certificate
	Connections      func() network.Pressure
	// Clients knows what clients keep doing wrong. It may be nil.
	Clients *activity.Table
	// OfflineReplicas returns how many replicas of this broker have no usable log.
	OfflineReplicas func() int
	// SoleCopies returns the names of the partitions whose acknowledged records only this broker has.
	SoleCopies func() []string
	// Config returns the effective settings of this broker.
	Config func() *config.Config
	// SavedTails returns the directories with committed records that this broker has given up. It may be nil.
	SavedTails func() []string
	// LosesMuchTime reports whether this broker is slow, unless its peers are too. It may be nil, and any goroutine may call it.
	LosesMuchTime func() bool
	// Stall returns the overdue write to a data directory, or nil. It may be nil, and any goroutine may call it.
	Stall func() *metadata.Fault
	// IsWithdrawn reports whether this broker stays out of the cluster because of such a write. It may be nil.
	IsWithdrawn func() bool
	// Positions yields the positions of the groups that this broker coordinates. It may wait for other brokers, and any goroutine may call it.
	// The positions of a share group are adjacent.
	Positions iter.Seq[Position]
	// GivenUp returns the records that share groups have recently given up, the latest first. It may be nil, and any goroutine may call it.
	GivenUp func() []share.GivenUp
	// DeadLetters returns the share groups whose dead letters cannot be written now. It may be nil, and any goroutine may call it.
	DeadLetters func() []share.StalledDeadLetters
	// UnstableMembers returns the members that keep their groups rebalancing. It may be nil.
	UnstableMembers func() []group.UnstableMember
	// OversizedGroups returns the groups whose assignment is too large for the log. It may be nil.
	OversizedGroups func() []group.OversizedGroup
	// TopicSettings and ShareBackoff return the present values, from which a notice about a position derives those that it
	// suggests. Any goroutine may call them.
	TopicSettings func(topic string) *log.Config
	ShareBackoff  func(groupID string) time.Duration
	// Services returns the incidents of the node's services. It may be nil, and any goroutine may call it.
	Services func() []incident.Incident
	// Producers returns the use of the memory for producers. It may be nil, and any goroutine may call it.
	Producers func() log.ProducerUsage
	// Memory is the budget of the node. It may be nil.
	Memory *mempool.Budget
	// Budget returns the use of the memory for groups and transactions. It may be nil, and any goroutine may call it.
	Budget func() limit.Usage
	// DirectoryOutages returns why LDAP directories cannot be used, by their URLs. It may be nil, and any goroutine may call it.
	DirectoryOutages func() map[string]error
	// IssuerOutages returns why the keys of OAuth issuers cannot be fetched, by listener. It may be nil, and any goroutine may call it.
	IssuerOutages func() map[string]error
	// ClosedListeners returns the listeners that did not open. It may be nil, and any goroutine may call it.
	ClosedListeners func() []*security.StoredSettingsError
	// OpenController returns the name of the controller listener if it lacks the login that clients need, and otherwise "". It may be
	// nil, and any goroutine may call it.
	OpenController func() string
	// MinISR returns min.insync.replicas of a topic. It may be nil, and any goroutine may call it.
	MinISR func(topic string) int
	// InternalFactors returns the configured replication factor of each internal topic. It may be nil, and any goroutine may call it.
	InternalFactors func() map[string]int16
	// Settings returns the last comparison of the brokers' settings.
	Settings func() *drift.Report
	// RefreshSettings compares them again, and waits for the result until ctx ends.
	RefreshSettings func(ctx context.Context)
	// OpenTransactions returns the open transactions of the partitions that this broker leads. FindHanging asks the
	// coordinators about some of them, and may wait for other brokers.
	OpenTransactions func() []hanging.Transaction
	FindHanging      func([]hanging.Transaction) (hanging.Result, error)
	// FailingLogins returns those of this node at other nodes. It may be nil, and any goroutine may call it.
	FailingLogins func(now time.Time) []interbroker.LoginFailure
	// ZooKeeper may be nil, and any goroutine may call it.
	ZooKeeper func() ZooKeeper
	// NextCutOff returns why this broker and others could not connect after its next start. It may be nil, and may wait for them.
	NextCutOff func(ctx context.Context) []string
	// NextStart has the reasons why the node could not start again. It may be nil.
	NextStart *NextStart
	Logger    *slog.Logger
}

// hashKey returns a short key for an incident about names that clients chose, which can be long.
func hashKey(parts ...any) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendln(nil, parts...)))
}

// Watch logs incidents, and keeps the list of those that are open. One goroutine at a time may call Run or Check.
type Watch struct {
	Sources
	journal journal
	checked atomic.Pointer[map[incident.ID]entry] // a copy of the journal's entries as of the last check; nil before the first

	healthyImage atomic.Pointer[metadata.Image] // the last one without an incident
	starts       atomic.Pointer[brokerStarts]   // nil before the first call of Apply
	controller   int32                          // id of the last known controller; -1 if none has been seen

	largestTopic atomic.Pointer[topicBatchSize] // a cache; see topicWithLargestBatches

	// slowChecks has controllerCheck, and is empty on a node without a broker.
	slowChecks      []*slowCheck
	controllerCheck *slowCheck
	isScraped       atomic.Bool // since the last time that controllerCheck was due

	clock   clockState
	flood   floodState
	unread  int64 // network.Pressure.Unread at the last check
	readers groupPositions

	transactions transactionState
}

// New returns a watch that has seen nothing yet.
func New(s Sources) *Watch {
	w := &Watch{Sources: s, journal: newJournal(s.Logger), controller: -1}
	if !s.IsControllerOnly {
		w.controllerCheck = newSlowCheck(w.checkController)
		w.slowChecks = []*slowCheck{w.controllerCheck, newSlowCheck(w.checkVoters), newSlowCheck(w.checkPlacement),
			newSlowCheck(func() []incident.Incident { return w.markAsThisBroker(w.checkSavedTails()) })}
	}
	return w
}

// Run checks every two seconds until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	if !w.IsControllerOnly {
		awaitSampling := w.startSamplingGroups(ctx)
		defer awaitSampling()
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pace.Coarse(interval)):
			w.Check(time.Now)
		}
	}
}

// Check examines the broker once, and logs the incidents that are new, due for a reminder, or over. The argument now is this
// machine's clock.
func (w *Watch) Check(now func() time.Time) {
	w.logControllerMove()
	var observed []incident.Incident
	if !w.IsControllerOnly {
		w.startDueChecks(now())
		observed = slices.Concat(w.markAsThisBroker(w.checkClockSkew(now), w.checkConnectionFlood(), w.checkUnreadResponses()),
			w.checkStalledGroups(now()), w.checkRebalances(), w.checkTransactions(now()))
	}
	observed = append(observed, w.checkOversizedGroups()...)
	local := w.checkLocalState(now())
	observed = append(observed, w.checkClients(now(), slices.Concat(local, observed))...)
	checked := w.journal.update(now(), local, observed)
	w.checked.Store(&checked)
}
