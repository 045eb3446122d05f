package health

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/share"
	"github.com/barnabas-broker/barnabas/broker/txn/hanging"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// interval is the time between two checks.
	interval = 2 * time.Second
	// An incident is logged again after repeatAfter, or as soon as other components have logged repeatLines lines since.
	repeatAfter = 10 * time.Minute
	repeatLines = 12
)

// Sources give a [Watch] access to the state of the broker. All fields are required unless they say otherwise. Any goroutine may call Dirs,
// OfflineReplicas, Certificates, Settings and RefreshSettings.
type Sources struct {
	NodeID       int32
	Store        metadata.Store
	Dirs         func() []log.DirStatus
	Certificates func() []Certificate
	Connections  func() network.Pressure
	// ClientTroubles returns what clients keep doing wrong. It may be nil.
	ClientTroubles func() []activity.Trouble
	// OfflineReplicas returns how many replicas of this broker have no usable log.
	OfflineReplicas func() int
	// SavedTails returns the directories with committed records that this broker has given up. It may be nil.
	SavedTails func() []string
	// LosesMuchTime reports whether this broker is slow, unless its peers are too. It may be nil.
	LosesMuchTime func() bool
	// Stall returns the overdue write to a data directory, or nil. It may be nil, and any goroutine may call it.
	Stall func() *metadata.Fault
	// IsWithdrawn reports whether this broker stays out of the cluster because of such a write. It may be nil.
	IsWithdrawn func() bool
	// Positions returns the positions of the groups that this broker coordinates. It may wait for other brokers, and any goroutine may call it.
	Positions func() []Position
	// GivenUp returns the records that share groups have recently given up, the latest first. It may be nil, and any goroutine may call it.
	GivenUp func() []share.GivenUp
	// DeadLetters returns the share groups whose dead letters cannot be written now. It may be nil, and any goroutine may call it.
	DeadLetters func() []share.StalledDeadLetters
	// UnstableMembers returns the members that keep their groups rebalancing. It may be nil.
	UnstableMembers func() []group.UnstableMember
	// Services returns the incidents of the node's services. It may be nil, and any goroutine may call it.
	Services func() []incident.Incident
	// Budget returns the use of the memory for groups and transactions. It may be nil, and any goroutine may call it.
	Budget func() limit.Usage
	// MinISR returns min.insync.replicas of a topic. It may be nil, and any goroutine may call it.
	MinISR func(topic string) int
	// Settings returns the last comparison of the brokers' settings.
	Settings func() *drift.Report
	// RefreshSettings compares them again, and waits for the result until ctx ends.
	RefreshSettings func(ctx context.Context)
	// OpenTransactions returns the open transactions of the partitions that this broker leads. FindHanging asks the
	// coordinators about some of them, and may wait for other brokers.
	OpenTransactions func() []hanging.Transaction
	FindHanging      func([]hanging.Transaction) (hanging.Result, error)
	// ZooKeeper may be nil, and any goroutine may call it.
	ZooKeeper func() ZooKeeper
	// NextStart has the reasons why the node could not start again. It may be nil.
	NextStart *NextStart
	// Lines returns how many lines the process has logged.
	Lines  func() int64
	Logger *slog.Logger
}

// finding is something that is wrong at the time of one check.
type finding struct {
	key    string // identifies the incident; successive checks report the same problem under the same key
	cause  string
	do     string         // advice for the operator, including a command to run
	over   string         // the line that is logged when the incident ends
	broker *int32         // see incident.Incident.Broker
	names  []acl.Resource // the topics and groups that cause and do name
	// subject is what the console links to.
	subject incident.Subject
	// gracePeriod is how long the problem must last before it is logged. linger is how long it must be absent before it counts
	// as over.
	gracePeriod, linger time.Duration
	// tentative is true if the finding is normal at first, so that it is not even listed before gracePeriod has passed.
	tentative bool
	// observed is true if the finding comes from Watch.Check alone, and not from Watch.checkLocalState.
	observed bool
	// daily is true if there is no harm yet, so that one line a day is enough.
	daily bool
}

// commandLineForTopic returns a command line that takes a topic. Clients choose topic names, so a name that begins with a hyphen must
// not be parsed as an option.
func commandLineForTopic(command, topic string, options ...string) string {
	arguments := slices.Concat([]string{topic}, options)
	if strings.HasPrefix(topic, "-") {
		arguments = slices.Concat(options, []string{"--", topic})
	}
	return "barnabas " + command + " " + strings.Join(arguments, " ")
}

// openIncident is an incident that has begun.
type openIncident struct {
	finding
	since, seen time.Time
	logged      time.Time // zero until it has lasted long enough to be logged
	line        int64     // the value of Watch.countOtherLogLines when the incident was last logged
}

// Watch logs incidents, and keeps the list of those that are open. One goroutine at a time may call Run or Check.
type Watch struct {
	Sources
	ongoing map[string]*openIncident
	own     int64                                   // lines that the watch has logged
	checked atomic.Pointer[map[string]openIncident] // a copy of ongoing as of the last check; nil before the first

	lastImage  atomic.Pointer[imageFindings]
	controller int32 // id of the last known controller; -1 if none has been seen
	slowness   slownessState

	clock   clockState
	flood   floodState
	unread  int64 // network.Pressure.Unread at the last check
	readers groupPositions

	transactions transactionState
}

// New returns a watch that has seen nothing yet.
func New(s Sources) *Watch {
	return &Watch{Sources: s, ongoing: map[string]*openIncident{}, controller: -1}
}

// Run checks every two seconds until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	awaitSampling := w.startSamplingGroups(ctx)
	defer awaitSampling()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			w.Check(time.Now)
		}
	}
}

// Check examines the broker once, and logs the incidents that are new, due for a repeat, or over. The argument now is this
// machine's clock.
func (w *Watch) Check(now func() time.Time) {
	w.logControllerMove()
	found := slices.Concat(w.markAsThisBroker(w.checkClockSkew(now), w.checkConnectionFlood(), w.checkUnreadResponses()), w.checkOwnSlowness(now()),
		w.checkStalledGroups(now()), w.checkRebalances(), w.checkTransactions(now()), w.checkClientTroubles())
	for i := range found {
		found[i].observed = true
	}
	found = append(found, w.checkLocalState(now())...)
	at := now()
	for _, f := range found {
		o := w.ongoing[f.key]
		if o == nil {
			o = &openIncident{since: at}
			w.ongoing[f.key] = o
		}
		o.finding, o.seen = f, at
	}
	// Log the ended incidents first, so that the last lines are about what is still wrong.
	keys := slices.Sorted(maps.Keys(w.ongoing))
	for _, key := range keys {
		if o := w.ongoing[key]; !o.seen.Equal(at) && at.Sub(o.seen) >= o.linger {
			delete(w.ongoing, key)
			if !o.logged.IsZero() {
				w.log(slog.LevelInfo, o.over, "after", o.seen.Sub(o.since).Round(time.Second).String())
			}
		}
	}
	for _, key := range keys {
		if o := w.ongoing[key]; o != nil && o.seen.Equal(at) && w.isDueForLogging(o, at) {
			w.log(slog.LevelWarn, o.cause, "since", o.since.UTC().Format(time.RFC3339), "do", o.do)
			o.logged, o.line = at, w.countOtherLogLines()
		}
	}
	checked := map[string]openIncident{}
	for key, o := range w.ongoing {
		checked[key] = *o
	}
	w.checked.Store(&checked)
}

func (w *Watch) isDueForLogging(o *openIncident, now time.Time) bool {
	switch {
	case o.logged.IsZero():
		return now.Sub(o.since) >= o.gracePeriod
	case o.daily:
		return now.Sub(o.logged) >= 24*time.Hour
	}
	return now.Sub(o.logged) >= repeatAfter || w.countOtherLogLines()-o.line >= repeatLines
}

// countOtherLogLines returns the number of lines that other components have logged. If the watch counted its own lines too, many
// simultaneous incidents would trigger each other's repeats forever.
func (w *Watch) countOtherLogLines() int64 { return w.Lines() - w.own }

func (w *Watch) log(level slog.Level, message string, args ...any) {
	if w.Logger.Enabled(context.Background(), level) {
		w.own++
		w.Logger.Log(context.Background(), level, message, args...) //nolint:sloglint // The text of an incident, as the CLI and the console show it.
	}
}
