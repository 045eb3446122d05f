package kerberos

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
	"time"
)

const replayShards = 16

// ReplayCache remembers the authenticators of the last minutes, so that each can open only one
// session. Looking an authenticator up and storing it is one atomic step. All mechanisms of the
// same service share one ReplayCache: an authenticator that was sniffed from a listener without encryption
// must not work on another listener either.
type ReplayCache struct {
	limit  int // authenticators per client and shard; a shard holds twice as many in total
	shards [replayShards]replayShard
}

type replayShard struct {
	mu    sync.Mutex
	seen  map[[16]byte]replayEntry
	of    map[uint64]int // number of entries in seen per client; never zero
	sweep int64          // when expired entries are next deleted, in Unix nanoseconds
}

// replayEntry is what is kept of an authenticator.
type replayEntry struct {
	until  int64  // when it may be forgotten, in Unix nanoseconds
	client uint64 // digest of the client's name
}

// replayVerdict is what is known of an authenticator.
type replayVerdict int8

const (
	replayFresh replayVerdict = iota
	replaySeen
	replayFull // no room to remember it, so it has to be rejected
)

// NewReplayCache returns an empty replay cache.
func NewReplayCache() *ReplayCache { return newReplayCache(replayLimit) }

func newReplayCache(limit int) *ReplayCache {
	c := &ReplayCache{limit: max(limit/replayShards, 1)}
	for i := range c.shards {
		c.shards[i].seen, c.shards[i].of = map[[16]byte]replayEntry{}, map[uint64]int{}
	}
	return c
}

// checkAndRemember looks up an authenticator by the hash of its ciphertext, and remembers a new one for the given duration. Call it
// last, for authenticators that are otherwise valid, so that only clients with a ticket can fill the cache. A shard has room
// for twice c.limit entries. Once it is half full, it rejects any client that already holds at least an eighth as many
// entries as are still free, so that one client cannot lock the others out.
func (c *ReplayCache) checkAndRemember(from Name, ciphertext []byte, now time.Time, keep time.Duration) replayVerdict {
	sum := sha256.Sum256(ciphertext)
	key := [16]byte(sum[:16])
	shard := &c.shards[binary.BigEndian.Uint64(sum[16:])%replayShards]
	at := now.UnixNano()
	name := sha256.Sum256([]byte(from.String()))
	client := binary.BigEndian.Uint64(name[:])
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if r, seen := shard.seen[key]; seen {
		if r.until > at {
			return replaySeen
		}
		shard.removeExpired(key)
	}
	if at >= shard.sweep {
		for k, r := range shard.seen {
			if r.until <= at {
				shard.removeExpired(k)
			}
		}
		shard.sweep = at + int64(keep)/16
	}
	if free := 2*c.limit - len(shard.seen); free <= 0 || (free <= c.limit && shard.of[client] >= max(1, free/8)) {
		return replayFull
	}
	shard.seen[key] = replayEntry{at + int64(keep), client}
	shard.of[client]++
	return replayFresh
}

func (s *replayShard) removeExpired(key [16]byte) {
	client := s.seen[key].client
	delete(s.seen, key)
	s.of[client]--
	if s.of[client] == 0 {
		delete(s.of, client)
	}
}
