package request

import (
	"cmp"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/log"
)

// This file has the rules that hold for each request that returns records to a consumer: Fetch and ShareFetch.

// ConsumerFetchBytes returns how many bytes of records a consumer's fetch waits for, and how many it may return. They are what
// the request asks for, within fetch.max.bytes and what the client's consumer_byte_rate allows in one response.
func ConsumerFetchBytes(r *network.Request, minBytes, maxBytes int32) (least, most int64) {
	c := ClientOf(r)
	most = min(int64(maxBytes), int64(c.Context.Config().Broker().Network.FetchMaxBytes))
	if allowed, ok := c.Usage.MaxFetchBytes(c.Context.Quotas, r.Session.Principal.Name, r.ClientID, r.Received); ok {
		most = min(most, allowed)
	}
	return min(int64(minBytes), most), most
}

// AddReadableBytes returns sum plus the bytes that a fetch could read from a log, of which at most maxBytes count. It returns
// [log.EnoughBytes] if a longer wait would not add to the response.
func AddReadableBytes(sum int64, l *log.Log, offset int64, upTo log.UpTo, maxBytes int64) int64 {
	if sum == log.EnoughBytes {
		return sum
	}
	size := l.BytesFrom(offset, upTo)
	if size == log.EnoughBytes {
		return size
	}
	return sum + min(size, maxBytes)
}

// HasFetchQuotas reports whether any client has a consumer_byte_rate. If none has, a fetch need not compute its size.
func (c *Context) HasFetchQuotas() bool { return c.Quotas.Limits().Any(quota.Fetch) }

// About how many bytes a response to a fetch has besides its records: once, and for each partition.
const (
	fetchResponseOverhead  = 32
	fetchPartitionOverhead = 48
)

// TakeFetchQuota charges records of some partitions to the client's consumer_byte_rate, and returns 0. If they exceed the quota,
// it charges nothing and returns the throttle time. The records must not be sent then.
func TakeFetchQuota(r *network.Request, partitions, recordBytes int) time.Duration {
	c := ClientOf(r)
	size := fetchResponseOverhead + partitions*fetchPartitionOverhead + recordBytes
	return c.Usage.Take(c.Context.Quotas, quota.Fetch, r.Session.Principal.Name, r.ClientID, float64(size), time.Now())
}

// ReadOrder is the order in which the fetches of a session read its partitions. A partition that is new or has returned records
// moves to the end, so a full response starves no partition (KIP-227). The session's lock guards it.
type ReadOrder struct{ last Rank }

// Rank is the place of a partition in a [ReadOrder].
type Rank int64

// MoveToEnd makes a partition the last one to be read.
func (o *ReadOrder) MoveToEnd(partition *Rank) {
	o.last++
	*partition = o.last
}

// Compare sorts the partition that is read first to the front.
func (r Rank) Compare(other Rank) int { return cmp.Compare(r, other) }
