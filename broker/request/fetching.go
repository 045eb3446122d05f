package request

import (
	"cmp"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/log"
)

// This file has the rules that Fetch and ShareFetch have in common.

// ConsumerFetchBytes returns how many bytes of records a consumer's fetch waits for (least), and how many it may return (most). It starts
// from the values in the request, and lowers both to fetch.max.bytes and to the largest response that the client's consumer_byte_rate
// allows. A larger response would always exceed the quota, so the client would never get its records.
func ConsumerFetchBytes(r *network.Request, minBytes, maxBytes int32) (least, most int64) {
	c := ClientOf(r)
	most = min(int64(maxBytes), int64(c.Context.Config().Broker().Network.FetchMaxBytes))
	if allowed, ok := c.Usage.MaxFetchBytes(c.Context.Quotas, r.Session.Principal.Name, r.ClientID, r.Received); ok {
		most = min(most, allowed)
	}
	return min(int64(minBytes), most), most
}

// AddReadableBytes adds the bytes that a fetch could read from one log, but at most maxBytes, to sum. A waiting fetch calls it for each
// partition, to find out whether it has enough data. If the log reports that waiting longer would not enlarge the response, the result is
// the special value [log.EnoughBytes]. A sum with that value stays unchanged.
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

// HasFetchQuotas reports whether any consumer_byte_rate quota is set. If not, a fetch need not compute the size of its response.
func (c *Context) HasFetchQuotas() bool { return c.Quotas.Limits().Any(quota.Fetch) }

// The estimated bytes of a fetch response apart from its records: once for the response, and once for each partition.
const (
	fetchResponseOverhead  = 32
	fetchPartitionOverhead = 48
)

// TakeFetchQuota charges a response with the given number of partitions and bytes of records to the client's consumer_byte_rate, and
// returns 0. If the response would exceed the quota, TakeFetchQuota charges nothing and returns the throttle time. The caller must then
// not send the records.
func TakeFetchQuota(r *network.Request, partitions, recordBytes int) time.Duration {
	c := ClientOf(r)
	size := fetchResponseOverhead + partitions*fetchPartitionOverhead + recordBytes
	return c.Usage.Take(c.Context.Quotas, quota.Fetch, r.Session.Principal.Name, r.ClientID, float64(size), time.Now())
}

// ReadOrder is the order in which the fetches of a session read its partitions. A partition moves to the end when it is added, and when
// it has returned records. Otherwise the first partitions could fill every response, and the others would starve (KIP-227). The session's
// lock guards the ReadOrder.
type ReadOrder struct{ last Rank }

// Rank is the place of a partition in a [ReadOrder].
type Rank int64

// MoveToEnd makes a partition the last one to be read.
func (o *ReadOrder) MoveToEnd(partition *Rank) {
	o.last++
	*partition = o.last
}

// Compare returns a negative number if the partition with rank r is read before the other partition.
func (r Rank) Compare(other Rank) int { return cmp.Compare(r, other) }
