// Package statsapi defines the [Question] with which the web console asks a broker for statistics, and the response to it. Package stats
// records these statistics, and documents which permission each of them needs.
package statsapi

import (
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

// MaxPartitions is the maximum number of partitions whose lag a Response reports for a group. The partitions with the
// highest lag are chosen.
const MaxPartitions = 200

// Question selects the parts of a Response to return. The comment on each field names the Response fields that it selects.
// Questions and responses are sent between brokers as JSON.
type Question struct {
	Broker  bool     `json:",omitempty"` // Version and Listeners
	Size    bool     `json:",omitempty"` // Bytes
	Denials bool     `json:",omitempty"`
	Totals  bool     `json:",omitempty"` // Curves of all topics and groups together
	Topic   string   `json:",omitempty"` // Curves of this topic
	Group   string   `json:",omitempty"` // Curves and Partitions of this group
	Rates   []string `json:",omitempty"` // Rates of these topics
	Census  bool     `json:",omitempty"`
	Search  *Search  `json:",omitempty"` // Found, or Measures if Search.Measure is set
	Readers string   `json:",omitempty"` // Readers of this topic
	Lags    int      `json:",omitempty"` // Lags of at most this many groups

	// ByRecords ranks Lags by records instead of by time.
	ByRecords bool     `json:",omitempty"`
	Marks     []string `json:",omitempty"` // Marks of these topics; at most MaxFound
	Tenants   bool     `json:",omitempty"`
}

// Response is what one broker has recorded, limited to what the requesting user may see.
type Response struct {
	Version   string
	Listeners []Listener
	Bytes     int64 // total size of the broker's replicas; -1 if not requested or not permitted
	Denials   []DenialCount
	Census    *TopicCounts
	Found     []string // names of the topics that Question.Search found
	// Measures has the figure that Search.Measure names, by topic. Topics whose figure is zero are left out. It is nil if the
	// user may not see the figure.
	Measures map[string]int64
	Readers  []string   // groups with a committed offset in the topic, sorted; at most MaxReaders
	Lags     []GroupLag // the groups with the most lag in the last sample, highest first
	Marks    map[string]Marks
	Tenants  []tenant.Status

	Interval time.Duration // time between two consecutive samples of a curve
	Newest   time.Time     // when the last sample was taken
	Curves   map[Metric]Series
	// LiveBrokers is the number of unfenced brokers at each sample. If fewer brokers still have that sample, a sum of their
	// curves lacks a part.
	LiveBrokers Series
	Partitions  []PartitionLag   // omits partitions that have had no lag
	Rates       map[string]int64 // RecordsIn of the last sample, by topic; nil before the first sample
	// Incomplete is set if the history was too full to record some time series. A missing series then does not imply that
	// its values were zero.
	Incomplete bool
	// ProduceMicros is the mean time of Produce requests, and 0 for a sample without any. It comes with Question.Totals.
	ProduceMicros Series
	// LagGaps counts, for each sample of the curve of Lag, the partitions whose lag was not known. It is nil if there are none.
	LagGaps Series `json:",omitempty"`
	// GroupGaps is 1 for each sample at which no coordinator had loaded some groups. Any curve of a lag may be too low there.
	GroupGaps Series `json:",omitempty"`
}

// Listener is the state of a listener.
type Listener struct {
	Name         string
	Connections  int
	Certificates []Certificate
}

// Certificate is a certificate that a listener presents or trusts.
type Certificate struct {
	Role     string // "key" (the listener's own certificate), "chain" or "trusted"
	Subject  string
	NotAfter time.Time
}

// PartitionLag is the lag of a group in one partition.
type PartitionLag struct {
	protocol.TopicPartition
	Curve Series
	Gaps  Series `json:",omitempty"` // see Response.LagGaps
}

// DenialCount is an action that a client has been denied, once or repeatedly.
type DenialCount struct {
	Principal auth.Principal
	Host      netip.Addr
	Operation acl.Operation
	Resource  acl.Resource
	API       string // API of the most recent denied request
	Count     int64
	Last      time.Time
	DryRun    bool // the most recent denial was only reported, not enforced
	// IsProducer says that the client of the most recent denial seemed to be a producer.
	IsProducer bool

	// The fields below are set only in a Response. They reflect the current ACLs.
	Allowed bool         // the action is allowed now
	Denial  *acl.Binding // the ACL that denies it, if there is one
	NoACL   bool         // no ACL can allow the action: it requires the cluster secret
}
