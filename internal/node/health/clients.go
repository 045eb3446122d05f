package health

import (
	"fmt"
	"hash/maphash"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// floodRejections is how many connections have to be rejected between two checks to count as a flood.
const floodRejections = 10

// floodState holds the count of rejected connections at the last check.
type floodState struct{ rejected int64 }

func (w *Watch) checkConnectionFlood() []finding {
	p := w.Connections()
	rejected := p.Refused - w.flood.rejected
	w.flood.rejected = p.Refused
	f := finding{key: "flood", linger: time.Minute, over: "New connections are served again"}
	switch {
	case p.Waiting:
		f.cause = fmt.Sprintf("A flood of connections: the broker is at a connection limit, so new ones wait. %v has the most, %d of %d",
			p.Busiest, p.BusiestOpen, p.Open)
		f.do = fmt.Sprintf("stop the client at %v; `barnabas config set cluster max.connections.per.ip=N` limits each address", p.Busiest)
		f.gracePeriod, f.linger = interval, 0
	case rejected >= floodRejections:
		f.cause = fmt.Sprintf("A flood of connections: %d were refused since the last check, the last from %v", rejected, p.LastRefused)
		f.do = fmt.Sprintf("stop the client at %v, which may open a connection for each record; `barnabas config describe broker %d` shows the limits",
			p.LastRefused, w.NodeID)
	default:
		return nil
	}
	return []finding{f}
}

// checkUnreadResponses reports the client whose connections were last closed for the memory of their unread responses.
func (w *Watch) checkUnreadResponses() []finding {
	p := w.Connections()
	closed := p.Unread - w.unread
	w.unread = p.Unread
	if closed == 0 {
		return nil
	}
	return []finding{{key: "unread responses", linger: time.Minute, over: "Unread responses no longer use up the memory for responses",
		cause: fmt.Sprintf("Unread responses use up the memory for responses: %d connections were closed since the last check, the last of %.200q at %v",
			closed, p.LastUnread.Principal.String(), p.LastUnread.Host),
		do: "stop that client, or lower its fetch.max.bytes; a higher queued.max.request.bytes gives the broker more of this memory"}}
}

// stuckAfter is the time between two checks of the committed offsets, and so the minimum time that a consumer must be stuck
// before that is logged.
const stuckAfter = 5 * time.Minute

// Position is a group's committed offset in a partition of a topic to which it is subscribed.
type Position struct {
	Group, Topic string
	Partition    int32
	Committed    int64
	End          int64 // the high watermark, -1 if it is not known
}

// groupPositions holds the positions as of the last check.
type groupPositions struct {
	looked time.Time
	seed   maphash.Seed
	// behind holds a hash of each position that had records left to read. Hashes take far less memory than the names.
	behind map[uint64]struct{}
	found  []finding
}

// checkStalledGroups finds partitions in which a group had records to read at the last check, and has not committed any of them
// since.
func (w *Watch) checkStalledGroups(now time.Time) []finding {
	r := &w.readers
	if r.behind == nil {
		r.seed = maphash.MakeSeed()
	} else if now.Sub(r.looked) < stuckAfter {
		return r.found
	}
	behind, stuck := map[uint64]struct{}{}, 0
	var worst Position
	for _, p := range w.Positions() {
		// The last offset of a partition can be the marker of a transaction, which some clients never commit.
		if p.End-p.Committed <= 1 {
			continue
		}
		key := maphash.Comparable(r.seed, Position{Group: p.Group, Topic: p.Topic, Partition: p.Partition, Committed: p.Committed})
		behind[key] = struct{}{}
		if _, ok := r.behind[key]; ok {
			stuck++
			if p.End-p.Committed > worst.End-worst.Committed {
				worst = p
			}
		}
	}
	r.looked, r.behind, r.found = now, behind, nil
	if stuck > 0 {
		r.found = []finding{{key: incident.KindStuck, names: []acl.Resource{acl.Group(worst.Group), acl.Topic(worst.Topic)}, over: "No consumer is stuck any more",
			cause: fmt.Sprintf("A consumer is stuck: group %.200q has members and stays at offset %d of %s-%d, with %d records left. Consumers are stuck in %s",
				worst.Group, worst.Committed, worst.Topic, worst.Partition, worst.End-worst.Committed, incident.Count(stuck, "partition", "partitions")),
			// The name of the group is a client's choice, so it stays out of a command that may be pasted into a shell.
			do: fmt.Sprintf("`barnabas group describe GROUP` names the member; `%s` shows the record that it may fail on",
				commandLineForTopic("consume", worst.Topic, fmt.Sprintf("-p %d --offset %d --max 1", worst.Partition, worst.Committed)))}}
	}
	return r.found
}
