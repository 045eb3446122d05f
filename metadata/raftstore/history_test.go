package raftstore

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// refounded is a cluster of a controller and a broker without a vote, with ten topics. The controller has lost its volume, and was
// formatted with the same cluster id, as under Strimzi. Its new log is longer than the old one.
type refounded struct {
	network       *memoryNetwork
	oldController Options
	newController *Store
	broker        *Store // still runs
}

func refound(t *testing.T) refounded {
	t.Helper()
	network := &memoryNetwork{}
	opts := clusterOptions(t, network, 2)
	for i := range opts {
		opts[i].Voters = opts[i].Voters[:1]
	}
	opts[1].Votes = false
	stores := openAll(t, network, opts)
	registerAll(t, stores[1:])
	for i := range 10 {
		create(t, stores[1], fmt.Sprint("orders-", i), 1)
	}
	stopNode(stores[0])

	empty := opts[0]
	empty.Dir, empty.DirectoryID = t.TempDir(), protocol.NewUUID()
	second := openAll(t, network, []Options{empty})
	registerAll(t, second)
	for i := range 30 {
		create(t, second[0], fmt.Sprint("other-", i), 1)
	}
	return refounded{network: network, oldController: opts[0], newController: second[0], broker: stores[1]}
}

func TestClusterThatWasFoundedAgainRejectsNodesOfTheFirst(t *testing.T) {
	r := refound(t)
	if logged := r.broker.describeVoters(); !strings.HasSuffix(logged, otherHistoryAdvice) {
		t.Errorf("the running broker logs %q", logged)
	}
	stopNode(r.broker)
	_, err := openNode(t, r.network, r.broker.opts)
	if !errors.Is(err, protocol.ErrInconsistentClusterID) || !strings.Contains(err.Error(), otherHistoryAdvice) {
		t.Fatalf("the broker's start: %v", err)
	}

	// The advice works.
	stopNode(r.newController)
	stores := openAll(t, r.network, []Options{r.oldController, r.broker.opts})
	if count := stores[1].Image().TopicCount(); count != 10 {
		t.Errorf("the broker's metadata has %d topics", count)
	}
}

func TestNodeJoinsAClusterThatWasFoundedAgainAfterItsMetadataIsDiscarded(t *testing.T) {
	r := refound(t)
	stopNode(r.broker)
	if err := Discard(r.broker.opts.Dir); err != nil {
		t.Fatal(err)
	}
	broker := openAll(t, r.network, []Options{r.broker.opts})[0]
	if err := broker.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	if count := broker.Image().TopicCount(); count != 30 {
		t.Errorf("the broker's metadata has %d topics", count)
	}
	if own, want := broker.history.get(), r.newController.history.get(); own != want || own == "" {
		t.Errorf("the broker has the history id %q, and its controller %q", own, want)
	}
}

// Such a node would accept the log of any leader.
func TestMetadataWithoutAHistoryIDIsRejected(t *testing.T) {
	network := &memoryNetwork{}
	opts := firstCluster(t, network, 1)[0]
	stopped := openOffline(t, opts.Dir)
	if err := errors.Join(stopped.log.Set(historyKey, nil), stopped.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := openNode(t, network, opts); !errors.Is(err, errNoHistory) {
		t.Errorf("the start: %v", err)
	}
}

// firstCluster returns the options of a stopped cluster with ten topics. Its last node is a broker without a vote.
func firstCluster(t *testing.T, network *memoryNetwork, voters int32) []Options {
	t.Helper()
	opts := clusterOptions(t, network, voters+1)
	for i := range opts {
		opts[i].Voters = opts[i].Voters[:voters]
	}
	opts[voters].Votes = false
	stores := openAll(t, network, opts)
	registerAll(t, stores[voters:])
	for i := range 10 {
		create(t, stores[voters], fmt.Sprint("orders-", i), 1)
	}
	for _, s := range stores {
		stopNode(s)
	}
	return opts
}

// onEmptyDisks returns the options of nodes after the loss of their disks.
func onEmptyDisks(t *testing.T, opts []Options) []Options {
	opts = slices.Clone(opts)
	for i := range opts {
		opts[i].Dir, opts[i].DirectoryID = t.TempDir(), protocol.NewUUID()
	}
	return opts
}

// The advice for a recovered cluster is --rejoin, which would discard one of the last copies of the metadata.
func TestRecoveryOfASecondClusterDoesNotAdviseToRejoin(t *testing.T) {
	network := &memoryNetwork{}
	opts := firstCluster(t, network, 1)
	empty := onEmptyDisks(t, opts[:1])
	stopNode(openAll(t, network, empty)[0])
	stopped := openOffline(t, empty[0].Dir)
	_, err := stopped.Recover()
	if err := errors.Join(err, stopped.Close()); err != nil {
		t.Fatal(err)
	}
	openAll(t, network, empty)
	if _, err := openNode(t, network, opts[1]); err == nil || !strings.Contains(err.Error(), otherHistoryAdvice) {
		t.Errorf("the broker's start: %v", err)
	}
}
