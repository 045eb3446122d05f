package health

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/drift"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListName is the name by which a tool asks DescribeConfigs for the open incidents of a broker. It is not a setting, and is
// listed only if it is asked for. The answer has one entry for each [Incident], with JSON as its value. Every Kafka client
// can send this request, and brokers of Apache Kafka return nothing for it.
const ListName = "barnabas.incidents"

// The kinds of incidents on which tools act.
const (
	KindSettings   = "settings"   // the settings of Incident.Broker differ from the cluster's
	KindUncompared = "uncompared" // the settings of other brokers are not known
	KindHanging    = "hanging"    // a transaction is open in a partition, but not at its coordinator
)

// maxTextRunes limits Cause and Do, so that the JSON of an incident fits a string of Kafka's protocol.
const maxTextRunes = 2000

// Incident is an open incident.
type Incident struct {
	// Key identifies the incident on the broker that reports it. Its first word is the kind.
	Key    string    `json:"key"`
	Broker *int32    `json:"broker,omitempty"` // for KindSettings, the broker that differs
	Cause  string    `json:"cause"`
	Do     string    `json:"do"` // advice for the operator, including a command to run
	Since  time.Time `json:"since"`
	// Names are the topics and groups that Cause and Do name. The incident is shown only to a client that may see them all.
	Names []acl.Resource `json:"-"`
}

// Kind returns the kind of the incident, such as [KindSettings].
func (i Incident) Kind() string {
	kind, _, _ := strings.Cut(i.Key, " ")
	return kind
}

func (f *finding) incident(since time.Time) Incident {
	return Incident{Key: f.key, Broker: f.broker, Since: since, Names: f.names,
		Cause: fmt.Sprintf("%.*s", maxTextRunes, f.cause), Do: fmt.Sprintf("%.*s", maxTextRunes, f.do)}
}

// Open returns the open incidents, ordered by key: those that the last check has found and that have been logged. Those
// about settings are as of now, because a balancer acts on them right after a broker has joined. Unlike the other methods,
// Open may be called from any goroutine.
func (w *Watch) Open() []Incident {
	var checked []Incident
	if list := w.open.Load(); list != nil {
		checked = *list
	}
	open := slices.DeleteFunc(slices.Clone(checked), func(i Incident) bool { return i.Kind() == KindSettings || i.Kind() == KindUncompared })
	for _, f := range w.checkSettings() {
		if i := slices.IndexFunc(checked, func(i Incident) bool { return i.Key == f.key }); i >= 0 {
			open = append(open, f.incident(checked[i].Since))
		} else if f.patience == 0 {
			open = append(open, f.incident(time.Now()))
		}
	}
	slices.SortFunc(open, func(a, b Incident) int { return strings.Compare(a.Key, b.Key) })
	return open
}

// Entry returns the incident as an entry of a DescribeConfigs response.
func (i Incident) Entry() config.Entry {
	value, _ := json.Marshal(i) // no field can fail
	return config.Entry{Name: ListName, Value: kmsg.StringPtr(string(value)), ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig, ConfigType: kmsg.ConfigTypeString}
}

// Ask asks a broker for its open incidents. The client needs DescribeConfigs on the cluster, and on the topics and groups
// that an incident names.
func Ask(ctx context.Context, broker kmsg.Requestor, id int32) ([]Incident, error) {
	entries, err := drift.Describe(ctx, broker, strconv.Itoa(int(id)), ListName)
	if err != nil {
		return nil, err
	}
	var open []Incident
	for _, e := range entries {
		if e.Name != ListName || e.Value == nil {
			continue
		}
		var i Incident
		if err := json.Unmarshal([]byte(*e.Value), &i); err != nil {
			return nil, fmt.Errorf("read an incident of broker %d: %w", id, err)
		}
		open = append(open, i)
	}
	return open, nil
}
