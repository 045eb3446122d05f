package backlog

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// timeout is how long the calls with one WaitBudget read the disk, and wait for another broker. Later calls find their results
	// in the cache, and so get further.
	timeout = 3 * time.Second
	// maxPending limits the requests that wait for one leader. They would pile up behind a leader that never responds.
	maxPending = 800
	// localWeight is what a search of this broker's logs counts in maxPending. On a disk that hangs, it holds a thread.
	localWeight = maxPending / 8
)

// ShareGroups has the states of share groups in the partitions that this broker leads.
type ShareGroups interface {
	Observe(groupID string, topic protocol.UUID, partition, leaderEpoch int32) (b adminapi.Backlog, ok bool)
}

// Finder finds backlogs, whichever broker leads their partitions.
type Finder struct {
	peers  *brokerclient.Pool
	remote *brokerclient.Sender[*call]
	shares ShareGroups
	cache  cache

	mu      sync.Mutex
	pending map[int32]int // by leader
}

// call is one request to a leader.
type call struct {
	leader   int32
	offsets  []adminapi.LogOffset
	backlogs []adminapi.Backlog // one for each offset, or none
	done     chan<- *call       // it has room
}

// New returns a finder. The caller must call Close.
func New(peers *brokerclient.Pool, shares ShareGroups) *Finder {
	f := &Finder{peers: peers, shares: shares, pending: map[int32]int{}}
	f.remote = brokerclient.NewSender(peers, brokerclient.SenderOptions[*call]{Request: newRequest, OnResponse: f.complete,
		Together: func([]*call, **call) bool { return false }})
	return f
}

// Close ends idle connections.
func (f *Finder) Close() { f.remote.Close() }

// Waits is shared by the calls of [Finder.Fill] for one scrape or sample, which then wait about as long as a single call.
type Waits struct{ leaders, followers WaitBudget }

// Fill stores the backlog of each key of the map. It stays unknown if the leader does not respond in time, or lacks the method.
// A disk that hangs counts as such a leader: it must block neither a scrape nor the stop of the node.
func (f *Finder) Fill(waits *Waits, backlogs map[adminapi.LogOffset]adminapi.Backlog) {
	f.fill(&waits.leaders, backlogs, f.peers.Image(), f.findLocal)
	if f.peers.Config().Broker().Replication.IsRackAware() {
		f.addFollowerFetches(&waits.followers, backlogs, f.peers.Image())
	}
}

// localSearch is [Finder.findLocal].
type localSearch func(context.Context, adminapi.LogOffset) adminapi.Backlog

func (f *Finder) fill(waits *WaitBudget, backlogs map[adminapi.LogOffset]adminapi.Backlog, image *metadata.Image, find localSearch) {
	questions := map[int32][]adminapi.LogOffset{}
	for o := range backlogs {
		leader := f.peers.NodeID
		if p := image.Partition(o.TopicPartition); p != nil && p.Leader >= 0 {
			leader = p.Leader
		}
		questions[leader] = append(questions[leader], o)
	}
	f.ask(waits, questions, find, func(o adminapi.LogOffset, b adminapi.Backlog) { backlogs[o] = b })
}

// ask sends each broker its questions, and passes the results that arrive in time to take. It modifies the map.
func (f *Finder) ask(waits *WaitBudget, questions map[int32][]adminapi.LogOffset, find localSearch, take func(adminapi.LogOffset, adminapi.Backlog)) {
	maps.DeleteFunc(questions, func(broker int32, _ []adminapi.LogOffset) bool { return waits.Left(broker) <= 0 })
	calls := 0
	for _, all := range questions {
		calls += 1 + len(all)/adminapi.MaxLogOffsets
	}
	local := questions[f.peers.NodeID]
	delete(questions, f.peers.NodeID)
	done, sent := make(chan *call, calls), map[int32]int{}
	for leader, all := range questions {
		for offsets := range slices.Chunk(all, adminapi.MaxLogOffsets) {
			if f.addPending(leader, 1) {
				f.remote.Add(leader, &call{leader: leader, offsets: offsets, done: done})
				sent[leader]++
			}
		}
	}
	if len(local) > 0 && f.addPending(f.peers.NodeID, localWeight) {
		// The search stops reading the disk early, so that its results arrive while the caller still waits.
		ctx, cancel := context.WithTimeout(f.peers.Ctx, waits.Left(f.peers.NodeID)-timeout/3)
		defer cancel()
		go f.serveLocally(ctx, &call{leader: f.peers.NodeID, offsets: local, done: done}, find)
		sent[f.peers.NodeID]++
	}
	Await(f.peers.Ctx, waits, sent, done, func(c *call) int32 {
		for i, b := range c.backlogs {
			take(c.offsets[i], b)
		}
		return c.leader
	})
}

func (f *Finder) serveLocally(ctx context.Context, c *call, find localSearch) {
	c.backlogs = make([]adminapi.Backlog, 0, len(c.offsets))
	for _, o := range c.offsets {
		c.backlogs = append(c.backlogs, find(ctx, o))
	}
	f.addPending(c.leader, -localWeight)
	c.done <- c
}

// addPending changes the count of a leader's requests, unless it would exceed the limit.
func (f *Finder) addPending(leader int32, n int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pending[leader]+n > maxPending {
		return false
	}
	f.pending[leader] += n
	return true
}

func newRequest(calls []*call) kmsg.Request {
	body, _ := json.Marshal(adminapi.PeerLogOffsets{Offsets: calls[0].offsets}) // no field can fail
	return &protocol.AdminRequest{Method: adminapi.Backlogs.Name, Body: body}
}

func (f *Finder) complete(calls []*call, response kmsg.Response, err error) {
	c := calls[0]
	if err == nil {
		err = json.Unmarshal(response.(*protocol.AdminResponse).Body, &c.backlogs) // an error response has no body
	}
	if err != nil || len(c.backlogs) != len(c.offsets) {
		c.backlogs = nil
	}
	f.addPending(c.leader, -1)
	c.done <- c
}

// HandleBacklogs serves [adminapi.Backlogs].
func (f *Finder) HandleBacklogs(ctx context.Context, _ adminapi.Filter, in adminapi.PeerLogOffsets) ([]adminapi.Backlog, error) {
	if len(in.Offsets) > adminapi.MaxLogOffsets {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "a request may have at most %d offsets", adminapi.MaxLogOffsets)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	backlogs := make([]adminapi.Backlog, len(in.Offsets))
	for i, o := range in.Offsets {
		backlogs[i] = f.findLocal(ctx, o)
	}
	return backlogs, nil
}

// HandleLagSeconds serves [adminapi.LagSeconds].
func (f *Finder) HandleLagSeconds(ctx context.Context, may adminapi.Filter, in adminapi.LogOffsets) (seconds []int64, _ error) {
	for i, o := range in.Offsets {
		in.Offsets[i].Reader = 0 // only brokers may ask about other clients
		if o.ShareGroup != "" && !may(acl.Describe, acl.Group(o.ShareGroup)) {
			in.Offsets[i].ShareGroup = ""
		}
	}
	backlogs, err := f.HandleBacklogs(ctx, may, adminapi.PeerLogOffsets(in))
	for _, b := range backlogs {
		seconds = append(seconds, b.Seconds())
	}
	return seconds, err
}
