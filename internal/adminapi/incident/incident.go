// Package incident defines an open incident. A tool gets those of a broker with adminapi.Incidents.
//
// Package health finds the incidents and keeps their list. This package knows nothing of the broker, so that tools can
// import it.
package incident

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
)

// ListName is the name by which other clients ask DescribeConfigs for the open incidents of a broker. It is not a setting, and is
// listed only if it is asked for. The response has one entry for each [Incident], with JSON as its value; a long one continues
// in the next entries. Every Kafka client can send this request, and brokers of Apache Kafka return nothing for it.
const ListName = "barnabas.incidents"

// The kinds of incidents on which tools act.
const (
	KindQuorum     = "quorum"     // the node reaches no active controller, or no ZooKeeper, so its metadata and ACLs may be old
	KindUnreadable = "unreadable" // znodes with permissions cannot be read
	KindOpenZnodes = "znodes"     // every client of ZooKeeper can change znodes; see Incident.IsNotice
	KindCommit     = "commit"     // the active controller has not committed the write of a check
	KindFault      = "fault"      // a node runs, but makes no progress; see FaultKey
	KindBroker     = "broker"     // a broker is down
	KindLeaderless = "leaderless" // partitions have no leader
	KindBehind     = "behind"     // partitions have replicas that are not in sync
	KindOffline    = "offline"    // the logs of partitions cannot be read or written
	KindFailed     = "failed"     // a data directory has failed
	KindFull       = "full"       // the disk of a data directory is full
	KindSpace      = "space"      // the disk of a data directory is nearly full; see Incident.IsNotice
	KindSaved      = "saved"      // committed records were given up, and are saved in a data directory; see Incident.IsNotice
	KindExpired    = "expired"    // a certificate has expired
	KindSettings   = "settings"   // the settings of Incident.Broker differ from the cluster's
	KindUncompared = "uncompared" // the settings of other brokers are not known
	KindMirror     = "mirror"     // a mirror cannot copy, or a topic differs from its source
	KindHanging    = "hanging"    // a transaction is open in a partition, but not at its coordinator; or its producer does not end it
	KindRemote     = "remote"     // a task of tiered storage keeps failing
	KindStart      = "start"      // the next start of Incident.Broker would fail
	KindForeign    = "foreign"    // a peer has the metadata of another cluster
	KindFounder    = "founder"    // the configuration of a voter names no other voter; see Incident.IsNotice
	KindPlacement  = "placement"  // the loss of one rack or machine would stop writes; see Incident.IsNotice
)

// The kinds of incidents that an application causes; see [Incident.IsOfApplication].
const (
	KindStuck      = "stuck"      // a group commits nothing although records are left
	KindGivenUp    = "given-up"   // a share group has given up records
	KindDeadLetter = "letters"    // records of a share group wait for their dead letters
	KindRebalances = "rebalances" // a group keeps rebalancing
	KindRetention  = "retention"  // retention will soon delete records that a group has not read
	KindLogins     = "logins"     // the logins of a client keep failing
	KindTooLarge   = "too-large"  // records of a client are rejected for their size
	KindReconnects = "reconnects" // a client opens a connection for each record
	KindFencing    = "fencing"    // producers with the same transactional id keep fencing each other
)

// Subject is what an incident is about, so that the console can link to its page. At most one field is set. Cause names it too.
type Subject struct {
	Group  string `json:"group,omitempty"`
	Topic  string `json:"topic,omitempty"`
	Client string `json:"client,omitempty"` // a client id, or the host of a client without one
}

// FaultKey returns the key of the incident of [KindFault] for a broker, or for a node as a voter of the metadata quorum.
func FaultKey(node int32, isVoter bool) string {
	if isVoter {
		return fmt.Sprint(KindFault, " controller ", node)
	}
	return fmt.Sprint(KindFault, " broker ", node)
}

// Incident is an open incident.
type Incident struct {
	// Key identifies the incident on the broker that reports it. Its first word is the kind.
	Key string `json:"key"`
	// Broker is the broker that is concerned: for KindSettings the one that differs, and for an incident of one machine
	// the one that reports it. It is nil for an incident of the whole cluster.
	Broker *int32 `json:"broker,omitempty"`
	// Cause says what is wrong. Names of topics and groups, addresses of clients and values of settings stand only after
	// its first ": "; see Headline.
	Cause string    `json:"cause"`
	Do    string    `json:"do"` // advice for the operator, including a command to run
	Since time.Time `json:"since"`
	// Subject is zero if the incident is not about one group, topic or client.
	Subject Subject `json:"subject,omitzero"`
	// Names are the topics and groups that Cause and Do name. The incident is shown only to a client that may see them all.
	Names []acl.Resource `json:"-"`
	// Over is the line that the broker logs when the incident ends.
	Over string `json:"-"`
}

// Kind returns the kind of the incident, such as [KindSettings].
func (i Incident) Kind() string {
	kind, _, _ := strings.Cut(i.Key, " ")
	return kind
}

// IsNotice reports whether the incident does no harm yet, or no more, or only to one application. Tools show it, but call the
// cluster healthy.
func (i Incident) IsNotice() bool {
	return i.IsOfApplication() || slices.Contains([]string{KindSpace, KindSaved, KindOpenZnodes, KindPlacement, KindFounder}, i.Kind())
}

// IsOfApplication reports whether the incident concerns one application or its topic, while the brokers work as they should.
// No restart of a broker makes it better or worse.
func (i Incident) IsOfApplication() bool {
	return slices.Contains([]string{KindStuck, KindGivenUp, KindRebalances, KindRetention, KindLogins, KindTooLarge, KindReconnects, KindFencing,
		KindHanging, KindDeadLetter}, i.Kind())
}

// Headline returns the part of Cause that may be shown to a reader whose permissions are not known.
func (i Incident) Headline() string {
	headline, _, _ := strings.Cut(i.Cause, ": ")
	return headline
}

// Compare orders incidents for display. A lost quorum comes first, because it puts all others in doubt. The faults of nodes follow,
// because they cause others.
func Compare(a, b Incident) int {
	rank := func(i Incident) int {
		switch i.Kind() {
		case KindQuorum:
			return 0
		case KindFault, KindForeign:
			return 1
		}
		return 2
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a.Key, b.Key))
}

// Merge makes one list of the lists of several brokers, which are given by broker id. An incident that several of them
// report appears once.
//
// Each broker finds dead brokers and damaged partitions in its own copy of the metadata, and a copy can be behind. Such an
// incident therefore counts only if all lists have it. So does a missing commit, which one broker may only have failed to see.
func Merge(lists map[int32][]Incident) (merged []Incident) {
	type identity struct {
		key    string
		broker int32
	}
	reports := map[identity]int{}
	for _, id := range slices.Sorted(maps.Keys(lists)) {
		for _, i := range lists[id] {
			same := identity{i.Key, -1}
			if i.Broker != nil {
				same.broker = *i.Broker
			}
			needed := 1
			if slices.Contains([]string{KindBroker, KindLeaderless, KindBehind, KindCommit}, i.Kind()) {
				needed = len(lists)
			}
			reports[same]++
			if reports[same] == needed {
				merged = append(merged, i)
			}
		}
	}
	slices.SortStableFunc(merged, Compare)
	return merged
}
