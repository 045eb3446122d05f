// Package trafficapi defines what a broker reports about the traffic of clients and topics, and adds up the reports of several brokers.
// All rates are averages of the last 15 to 30 seconds.
package trafficapi

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
)

// Many stands for the values of a field in a row that adds up many clients.
const Many = "(many)"

// Name identifies a client. Connections with the same name count as one client. Long strings are truncated.
type Name struct {
	Principal string `json:"principal"`
	ClientID  string `json:"clientId"`
	Host      string `json:"host"`
}

// Compare orders names.
func (n Name) Compare(other Name) int {
	return cmp.Or(strings.Compare(n.Principal, other.Principal), strings.Compare(n.ClientID, other.ClientID), strings.Compare(n.Host, other.Host))
}

// Client is the traffic of one client.
type Client struct {
	Name
	Example     string `json:"exampleClientId,omitempty"` // one of the ids, if ClientID is Many
	Software    string `json:"software"`                  // empty if the client has not named it (KIP-511)
	Version     string `json:"version"`
	IsNode      bool   `json:"node,omitempty"` // a node of the cluster
	Connections int    `json:"connections"`

	BytesIn  float64 `json:"bytesInPerSecond"`  // of requests
	BytesOut float64 `json:"bytesOutPerSecond"` // of responses
	Produced float64 `json:"produceBytesPerSecond"`
	Fetched  float64 `json:"fetchBytesPerSecond"`
	Requests float64 `json:"requestsPerSecond"`
	Errors   float64 `json:"errorsPerSecond"` // responses with an error code
	Throttle float64 `json:"throttleSecondsPerSecond"`

	Rack      string  `json:"rack,omitempty"`                    // empty if it is unknown
	CrossRack float64 `json:"crossRackBytesPerSecond,omitempty"` // to and from brokers in other racks

	LastError *Error `json:"lastError,omitempty"`

	IsNew bool `json:"-"` // the client has not yet been active in two complete intervals
}

// Error is an error that a client has got, and that is not part of a normal conversation.
type Error struct {
	Time     time.Time `json:"time"`
	API      string    `json:"api"`
	Code     string    `json:"code"`
	Resource string    `json:"resource,omitempty"` // in words, with the name quoted
	Reason   string    `json:"reason,omitempty"`
	// Names are the resources that a caller must be allowed to describe, to get Resource and Reason.
	Names []acl.Resource `json:"-"`
}

// Text returns the code, the API and the resource.
func (e *Error) Text() string {
	return strings.TrimSuffix(e.Code+" in "+e.API+" on "+e.Resource, " on ")
}

// CompareLastErrors orders clients by the time of their last error. Those without one come first.
func CompareLastErrors(a, b Client) int {
	return cmp.Or(a.LastError, &Error{}).Time.Compare(cmp.Or(b.LastError, &Error{}).Time)
}

// CompareCrossRack orders clients by their traffic between racks.
func CompareCrossRack(a, b Client) int { return cmp.Compare(a.CrossRack, b.CrossRack) }

// HasRack reports whether CrossRack is known.
func (c Client) HasRack() bool { return c.Rack != "" || c.CrossRack > 0 }

// Label returns the client id as tables show it.
func (c Client) Label() string {
	switch {
	case c.Example != "":
		return "(many, such as " + c.Example + ")"
	case c.IsNode:
		return c.ClientID + " (node)"
	}
	return c.ClientID
}

// Matches reports whether the name or the software contains a text.
func (c Client) Matches(text string) bool {
	return slices.ContainsFunc([]string{c.Principal, c.ClientID, c.Example, c.Host, c.Software}, func(s string) bool { return strings.Contains(s, text) })
}

// load estimates the work that a client causes. Written bytes are also stored and replicated, so a producer comes before the
// consumers of its records. Nodes come last.
func (c Client) load() float64 {
	if c.IsNode {
		return -1
	}
	return 3*c.BytesIn + c.BytesOut + 1024*c.Requests
}

// SumClients adds up the rows with the same name, and returns the busiest first.
func SumClients(rows []Client) []Client {
	sums, index := []Client{}, map[Name]int{}
	for _, c := range rows {
		i, isKnown := index[c.Name]
		if !isKnown {
			index[c.Name] = len(sums)
			sums = append(sums, c)
			continue
		}
		sum := &sums[i]
		sum.Connections += c.Connections
		sum.BytesIn += c.BytesIn
		sum.BytesOut += c.BytesOut
		sum.Produced += c.Produced
		sum.Fetched += c.Fetched
		sum.Rack = cmp.Or(sum.Rack, c.Rack)
		sum.CrossRack += c.CrossRack
		sum.Requests += c.Requests
		sum.Errors += c.Errors
		sum.Throttle += c.Throttle
		if CompareLastErrors(c, *sum) > 0 {
			sum.LastError = c.LastError
		}
	}
	slices.SortFunc(sums, func(a, b Client) int { return cmp.Or(cmp.Compare(b.load(), a.load()), a.Compare(b.Name)) })
	return sums
}

// Rates is the traffic of a partition, without replication.
type Rates struct {
	RecordsIn float64 `json:"recordsInPerSecond"`
	BytesIn   float64 `json:"bytesInPerSecond"`
	BytesOut  float64 `json:"bytesOutPerSecond"`
}

// TopicClient is a client that has written or read records of a topic in the last five minutes.
type TopicClient struct {
	Name
	Writes bool    `json:"writes"` // a client that also reads has a second row
	Bytes  float64 `json:"bytesPerSecond"`

	IsConnected bool `json:"-"` // it is no node, and a connection on which it has done so is still open
}

// Creator is the client whose request has created a topic.
type Creator struct {
	Name
	API    string `json:"api"` // Metadata for an automatic creation
	TimeMs int64  `json:"timeMs"`
}

// MaxTopicClients limits the writers that are listed for a topic, and also the readers.
const MaxTopicClients = 50

// SumTopicClients adds up the rows of the same client. It returns the busiest writers, then the busiest readers, and reports whether
// there are more.
func SumTopicClients(rows []TopicClient) (sums []TopicClient, hasMore bool) {
	for _, writes := range []bool{true, false} {
		bytes := map[Name]float64{}
		for _, c := range rows {
			if c.Writes == writes {
				bytes[c.Name] += c.Bytes
			}
		}
		var part []TopicClient
		for name, rate := range bytes {
			part = append(part, TopicClient{Name: name, Writes: writes, Bytes: rate})
		}
		slices.SortFunc(part, func(a, b TopicClient) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), a.Compare(b.Name)) })
		sums = append(sums, part[:min(len(part), MaxTopicClients)]...)
		hasMore = hasMore || len(part) > MaxTopicClients
	}
	return sums, hasMore
}

// Topic is what one broker knows of the traffic of a topic.
type Topic struct {
	ID           []byte          `json:"id"`
	Partitions   map[int32]Rates `json:"partitions,omitempty"` // without those that have no traffic
	Clients      []TopicClient   `json:"clients,omitempty"`
	ShowsClients bool            `json:"showsClients"` // the caller has Describe on the cluster
	MoreClients  bool            `json:"moreClients,omitempty"`
	Use          Use             `json:"use"`
}

// Use says when one broker last served records of a topic. Times are milliseconds since 1970.
type Use struct {
	SinceMs int64    `json:"sinceMs"`          // the broker has recorded each use since then
	LastMs  int64    `json:"lastMs,omitempty"` // no use was later; 0 if there was none
	Holders []Holder `json:"holders"`          // the brokers that have had a replica since SinceMs
}

// Holder is a broker that has or had a replica of a topic.
type Holder struct {
	Broker  int32 `json:"broker"`
	UntilMs int64 `json:"untilMs,omitempty"` // 0 while it has one
}

// Reports has the reports on one topic, by broker id.
type Reports map[int32]Topic

// Rates returns the traffic of a partition, or nil if its leader has not reported.
func (all Reports) Rates(partition, leader int32) *Rates {
	if _, hasReported := all[leader]; !hasReported {
		return nil
	}
	sum := new(Rates)
	for _, t := range all {
		r := t.Partitions[partition]
		sum.RecordsIn += r.RecordsIn
		sum.BytesIn += r.BytesIn
		sum.BytesOut += r.BytesOut
	}
	return sum
}

// TopicClients are the writers and readers of a topic in the whole cluster.
type TopicClients struct {
	Busiest []TopicClient `json:"busiest"`
	// IsPartial is true if there are too many to list, or a broker with a replica has not reported.
	IsPartial bool `json:"partial"`
}

// Clients returns the writers and readers, or nil if no broker shows them.
func (all Reports) Clients() *TopicClients {
	var rows []TopicClient
	isShown, isPartial := false, false
	for _, t := range all {
		rows = append(rows, t.Clients...)
		lacksBroker := slices.ContainsFunc(t.Use.Holders, func(h Holder) bool { return h.UntilMs == 0 && !all[h.Broker].ShowsClients })
		isShown, isPartial = isShown || t.ShowsClients, isPartial || t.MoreClients || lacksBroker
	}
	if !isShown {
		return nil
	}
	rows, hasMore := SumTopicClients(rows)
	return &TopicClients{Busiest: append([]TopicClient{}, rows...), IsPartial: isPartial || hasMore}
}

// LastUse returns the last use that a broker has reported, and the time since which none can be missing. Each is zero if there is
// no such time. replicas are the brokers that have replicas now.
//
// Each replica can serve consumers. So each broker that has had one must report, unless it has lost the replica before knownSince.
func (all Reports) LastUse(replicas []int32) (last, knownSince time.Time) {
	var holders []Holder
	for _, id := range replicas {
		holders = append(holders, Holder{Broker: id})
	}
	for _, t := range all {
		holders = append(holders, t.Use.Holders...)
		if at := time.UnixMilli(t.Use.LastMs).UTC(); t.Use.LastMs > 0 && at.After(last) {
			last = at
		}
	}
	for _, h := range holders {
		sinceMs := all[h.Broker].Use.SinceMs
		if sinceMs == 0 || (h.UntilMs > 0 && h.UntilMs < sinceMs) {
			sinceMs = h.UntilMs
		}
		if sinceMs == 0 {
			return last, time.Time{}
		}
		if at := time.UnixMilli(sinceMs).UTC(); at.After(knownSince) {
			knownSince = at
		}
	}
	return last, knownSince
}
