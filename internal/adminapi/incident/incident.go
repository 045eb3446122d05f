// Package incident defines incidents: problems that a broker has found and reports to the operator, such as a lost metadata quorum.
//
// Each [Kind] of incident has a [Row] in one table, which the log, the probes, the metrics and the tools all use. An [Incident] is one
// problem that is open now. A tool gets the open incidents of a broker with adminapi.Incidents.
//
// Package health finds the incidents and keeps their list. This package does not import the broker, so that tools can import it.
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

// FaultKey returns the key of the incident of [KindFault] for a broker, or for a node as a voter of the metadata quorum.
func FaultKey(node int32, isVoter bool) string {
	if isVoter {
		return fmt.Sprint("controller ", node)
	}
	return fmt.Sprint("broker ", node)
}

// ID identifies an incident on the node that reports it.
type ID struct {
	Kind Kind
	Key  string
}

// Incident is an open incident.
type Incident struct {
	Kind Kind `json:"kind"`
	// Key tells apart the incidents of one kind. It stays the same while the incident lasts.
	Key string `json:"key,omitempty"`
	// Severity repeats the table for readers that lack the kind's row. The code that finds an incident leaves it empty.
	Severity Severity `json:"severity"`
	// Broker is the broker that is concerned: for KindSettings the one that differs, and for an incident of one machine
	// the one that reports it. It is nil for an incident of the whole cluster.
	Broker *int32 `json:"broker,omitempty"`
	// Subject is zero if the incident is not about one application or topic.
	Subject Subject `json:"subject,omitzero"`
	// Headline says what is wrong. Readers without a login see it, so it has no text that a client chose.
	Headline string `json:"headline"`
	// Detail continues the headline after a colon. It has the names of topics and groups, addresses of clients and values of settings.
	Detail string `json:"detail,omitempty"`
	// Advice is for the operator. Its commands are in backticks, and have the real names, quoted for a shell.
	Advice string `json:"advice"`
	// Summary says in plain words what fails. Each kind with [Row.IsOfApplication] needs it. It follows the name of the application
	// in one line, so it begins with a verb, has about 50 characters, and has no error code or address:
	// "is stuck in orders-0", "may not write to topic orders".
	Summary string `json:"summary,omitempty"`
	// Step is the remedy in one line of about 100 characters: a sentence, or a command in backticks if that alone is the remedy.
	// The code that finds an incident leaves it empty if Advice is short enough.
	Step string `json:"step,omitempty"`
	// Since is when the trouble began. The code that finds an incident sets it if it knows an earlier time than the present.
	Since time.Time `json:"since,omitzero"`
	// LastSeen is when the trouble last occurred. The code that finds an incident sets it for an event, such as an error or a skip,
	// and leaves it zero for a state that lasts. The broker then sets the time of its last check.
	LastSeen time.Time `json:"lastSeen,omitzero"`
	// Clients is the list with which Detail ends, if several clients share the incident. [Merge] adds those of other brokers.
	Clients []string `json:"clients,omitempty"`
	// Names are the resources that Subject and the texts name. The incident is shown only to a client that may see them all.
	Names []acl.Resource `json:"-"`
}

// ID returns the kind and the key.
func (i Incident) ID() ID { return ID{Kind: i.Kind, Key: i.Key} }

// Row returns the row of the incident's kind. For a kind of a newer broker, it has only the severity that the broker has sent.
func (i Incident) Row() Row {
	if rank := i.Kind.rank(); rank < len(table) {
		return table[rank]
	}
	return Row{Kind: i.Kind, Severity: cmp.Or(i.Severity, Warning)}
}

// IsNotice reports whether the cluster is healthy in spite of the incident.
func (i Incident) IsNotice() bool {
	severity := i.Row().Severity
	return severity == Notice || severity == Info
}

// Text returns the headline with the detail.
func (i Incident) Text() string {
	if i.Detail == "" {
		return i.Headline
	}
	return i.Headline + ": " + i.Detail
}

// Compare orders incidents for display, as the table does.
func Compare(a, b Incident) int {
	return cmp.Or(cmp.Compare(a.Kind.rank(), b.Kind.rank()), strings.Compare(a.Key, b.Key))
}

// Contains reports whether a list has the incident with a kind and a key.
func Contains(open []Incident, kind Kind, key string) bool {
	return slices.ContainsFunc(open, func(i Incident) bool { return i.Kind == kind && i.Key == key })
}

// HasFault reports whether an incident says that a node makes no progress, as a broker or as a voter.
func HasFault(open []Incident, node int32) bool {
	return Contains(open, KindFault, FaultKey(node, false)) || Contains(open, KindFault, FaultKey(node, true))
}

// Merge makes one list of the lists of several brokers, which are given by broker id. An incident that several of them
// report appears once. One with [Row.NeedsAllBrokers] counts only if all lists have it.
func Merge(lists map[int32][]Incident) (merged []Incident) {
	type identity struct {
		id     ID
		broker int32
	}
	reports, index := map[identity]int{}, map[identity]int{}
	for _, id := range slices.Sorted(maps.Keys(lists)) {
		for _, i := range lists[id] {
			same := identity{i.ID(), -1}
			if i.Broker != nil {
				same.broker = *i.Broker
			}
			needed := 1
			if i.Row().NeedsAllBrokers {
				needed = len(lists)
			}
			reports[same]++
			if reports[same] == needed {
				index[same] = len(merged)
				merged = append(merged, i)
			} else if reports[same] > needed {
				first := &merged[index[same]]
				first.AddClients(i.Clients...)
				first.Since, first.LastSeen = earlier(first.Since, i.Since), later(first.LastSeen, i.LastSeen)
			}
		}
	}
	slices.SortStableFunc(merged, Compare)
	return merged
}

// maxClients limits Incident.Clients.
const maxClients = 10

// AddClients appends clients to the list at the end of the detail, unless it has them or is full.
func (i *Incident) AddClients(clients ...string) {
	for _, c := range clients {
		if len(i.Clients) >= maxClients || slices.Contains(i.Clients, c) {
			continue
		}
		if len(i.Clients) > 0 {
			i.Detail += ","
		}
		i.Detail += " " + c
		i.Clients = append(slices.Clip(i.Clients), c)
	}
}
