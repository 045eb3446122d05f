package network

import (
	"cmp"
	"slices"
	"time"
)

// maxUnreadWhenShort applies while [convertedMemory] or [responseMemory] is scarce. A connection that holds such memory may be closed if
// its responses have made no progress for this long. A client that keeps reading may take any time.
const maxUnreadWhenShort = 10 * time.Second

// unreadResponses describes a connection whose responses have made no progress for longer than maxUnreadWhenShort.
type unreadResponses struct {
	conn     *Conn
	size     int64 // bytes that the connection holds
	ofClient int64 // bytes that all connections of its client hold
	seconds  int64 // since the last progress
}

// convertedUse is a snapshot of the counters of [convertedMemory].
type convertedUse struct{ limit, held, shared, leastOfStarved int64 }

// closeUnread closes connections that hold [convertedMemory] and do not read their responses. It does so only if a client was starved since
// the last call (see convertedMemory.leastOfStarved), or if the limit is exceeded. It runs every second.
func (s *Server) closeUnread(now int64) {
	all := &s.converted
	all.mu.Lock()
	use := convertedUse{limit: all.memory.Limit(), held: all.memory.Held(), shared: all.shared.Load(), leastOfStarved: all.leastOfStarved}
	all.leastOfStarved = noneStarved
	all.mu.Unlock()
	if use.leastOfStarved == noneStarved && use.held <= use.limit {
		return
	}
	for _, u := range pickUnread(s.findUnread(now), use) {
		u.conn.reportUnread(reasonMemoryNeeded, u.size)
		u.conn.close()
	}
}

const reasonMemoryNeeded = "its unread responses hold memory that other requests need"

// closeBlockingResponses closes connections that do not read, if other requests need their [responseMemory]. It runs every
// second.
func (s *Server) closeBlockingResponses(now int64) {
	for v, size := range s.responses.blocking() {
		if v.conn != nil && v.unreadFor(now) > int64(maxUnreadWhenShort/time.Second) {
			v.conn.reportUnread(reasonMemoryNeeded, size)
			v.conn.close()
		}
	}
}

// unreadFor returns for how many seconds the reservation's connection has made no progress in writing. It returns 0 if the connection is
// closed. It also returns 0 if the response is not complete yet and nothing is being written, because the client then has nothing to read.
func (v *responseReservation) unreadFor(now int64) int64 {
	c, builtAt := v.conn, v.builtAt.Load()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || (builtAt == 0 && !c.writing) {
		return 0
	}
	return now - max(c.lastWriteProgress, builtAt)
}

// reportUnread counts and logs a connection that is closed because of the memory of unread responses.
func (c *Conn) reportUnread(reason string, size int64) {
	s, session := c.server, c.session.Load()
	s.lastUnread.Store(session)
	s.closedUnread.Add(1)
	s.Metrics.StalledResponses.Add(1)
	principal := session.Principal.String()
	c.logger().Info("closing a connection with unread responses", "reason", reason,
		"principal", principal, "bytes", size)
}

// findUnread returns the connections that hold [convertedMemory] and have made no progress for longer than maxUnreadWhenShort. That
// includes a connection whose response waits behind an earlier pipelined request. The client chooses the timeout of that earlier request,
// so it could otherwise keep the memory for any time.
func (s *Server) findUnread(now int64) (found []unreadResponses) {
	ofClient := map[*clientMemory]int64{} // read once, so that the connections of a client sort together
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		size := c.converted.Load()
		if size == 0 {
			continue
		}
		c.mu.Lock()
		seconds := now - max(c.lastWriteProgress, c.convertedSince.Load())
		c.mu.Unlock()
		if seconds <= int64(maxUnreadWhenShort/time.Second) {
			continue
		}
		client := c.clientMemory
		if _, ok := ofClient[client]; !ok {
			ofClient[client] = client.converted.Load()
		}
		found = append(found, unreadResponses{conn: c, size: size, ofClient: ofClient[client], seconds: seconds})
	}
	return found
}

// pickUnread chooses which connections to close. It goes through the clients from the largest holder of memory to the smallest. Within one
// client, it begins with the connection that has been without progress longest. It aims to free the memory beyond the limit. If a client is
// starved, it aims to free another quarter of the limit.
//
// A client must not be able to get other clients disconnected by using up its own share. So to help a starved client, pickUnread chooses
// only clients that hold at least as much memory as the starved one. Likewise, some clients may hold more than half of the limit. If only
// their surplus causes the excess, only their connections are chosen.
func pickUnread(unread []unreadResponses, use convertedUse) (picked []unreadResponses) {
	slices.SortFunc(unread, func(a, b unreadResponses) int {
		return cmp.Or(cmp.Compare(b.ofClient, a.ofClient), cmp.Compare(b.seconds, a.seconds))
	})
	excess, freed := max(0, use.held-use.limit), int64(0)
	for _, u := range unread {
		isAboveHalf := u.ofClient > use.limit/2
		causesExcess := (isAboveHalf && freed < excess) || freed < use.shared-use.limit
		starvesOthers := u.ofClient >= use.leastOfStarved && freed < excess+use.limit/4
		if causesExcess || starvesOthers {
			picked = append(picked, u)
			freed += u.size
		}
	}
	return picked
}
