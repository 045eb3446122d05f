package damage

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/replication"
)

const (
	// A failing disk can damage thousands of partitions. So only maxTopics topics get an incident of their own for each kind, and one
	// more incident counts the others. Each names at most maxRanges ranges.
	maxTopics = 20
	maxRanges = 3
	// noticeTime is how long the end of damage stays visible. It covers a weekend.
	noticeTime = 72 * time.Hour
)

// finding is one damaged range, with the state of its repair in words.
type finding struct {
	log.Damage
	state string
}

// Incidents returns those about the present damage, and the notices about damage that has ended.
func (s *Service) Incidents() []incident.Incident {
	all := describe(s.Replicas.Repairs(), s.Logs.DamageHistory().Ended, s.Now())
	for i := range all {
		all[i].Broker = &s.NodeID
	}
	return all
}

// describe returns one incident for each kind and topic. A reader sees only the topics for which it has a permission.
func describe(repairs []replication.Repair, ended []log.EndedDamage, now time.Time) []incident.Incident {
	var lost, damaged, past []finding
	for _, r := range repairs {
		f := finding{r.Damage, describeState(r)}
		if r.State == replication.NoGoodCopy {
			lost = append(lost, f)
		} else {
			damaged = append(damaged, f)
		}
	}
	for _, e := range slices.Backward(ended) {
		f := finding{e.Damage, "repaired"}
		if e.IsGivenUp {
			f.state = "given up"
		}
		if now.Sub(e.Ended) < noticeTime {
			past = append(past, f)
		}
	}
	notices := byTopic(past, pastIncident)
	if len(past) == log.MaxEndedDamage {
		notices[len(notices)-1].Detail += fmt.Sprintf("; these are only the last %d ranges, and the broker's log has all", len(past))
	}
	return slices.Concat(byTopic(lost, lossIncident), byTopic(damaged, damageIncident), notices)
}

func describeState(r replication.Repair) string {
	state := "the repair is under way"
	switch r.State {
	case replication.WaitingForReplicas:
		var sources []string
		if len(r.WaitingFor) > 0 {
			sources = append(sources, incident.NameBrokers(r.WaitingFor))
		}
		if r.WaitsForStore {
			sources = append(sources, "the object store")
		}
		state = "the repair waits for " + strings.Join(sources, " and ")
	case replication.Blocked:
		state = "there is a copy, which cannot be used yet"
	case replication.NoGoodCopy:
		state = "no good copy"
	}
	if r.Problem != "" {
		state += fmt.Sprintf(" (%.200s)", r.Problem)
	}
	return state
}

func lossIncident(topic string) incident.Incident {
	command := suggest.Command("barnabas topic accept-loss %s", topic)
	return incident.Incident{Kind: incident.KindLost, Headline: "Records are damaged, no replica has a good copy, and readers stop before them",
		Advice: fmt.Sprintf("%s shows what is lost, and can let readers pass it; check this broker's disk", command)}
}

func damageIncident(string) incident.Incident {
	return incident.Incident{Kind: incident.KindDamaged, Headline: "Records are damaged, and are not served here until a good copy has arrived",
		Advice: "bring back what the repair waits for, and keep the disks of the other replicas; check this broker's disk"}
}

func pastIncident(string) incident.Incident {
	return incident.Incident{Kind: incident.KindRepaired, Headline: "Records were damaged in the last three days, so a disk may be failing",
		Advice: "check this broker's disk and the kernel's log, and replace the disk if this happens again; a restart ends this notice"}
}

// byTopic completes the incident that newIncident returns for each topic of the findings.
func byTopic(findings []finding, newIncident func(topic string) incident.Incident) (all []incident.Incident) {
	var topics []string
	ofTopic := map[string][]finding{}
	for _, f := range findings {
		topic := f.Partition.Topic
		if ofTopic[topic] == nil {
			topics = append(topics, topic)
		}
		ofTopic[topic] = append(ofTopic[topic], f)
	}
	for _, topic := range topics[:min(len(topics), maxTopics)] {
		i := newIncident(topic)
		i.Key, i.Subject, i.Names = topic, incident.Subject{Topic: topic}, []acl.Resource{acl.Topic(topic)}
		i.Detail = describeRanges(ofTopic[topic])
		i.Since = slices.MinFunc(ofTopic[topic], func(a, b finding) int { return a.Found.Compare(b.Found) }).Found
		all = append(all, i)
	}
	if more := len(topics) - maxTopics; more > 0 {
		i := newIncident("TOPIC")
		i.Detail = incident.Count(more, "more topic", "more topics") + ", which the broker's log names"
		all = append(all, i)
	}
	return all
}

func describeRanges(findings []finding) string {
	var texts []string
	for _, f := range findings[:min(len(findings), maxRanges)] {
		texts = append(texts, fmt.Sprintf("%s from offset %d to %d in %s: %s", f.Partition, f.From, f.To-1, f.File, f.state))
	}
	if more := len(findings) - maxRanges; more > 0 {
		texts = append(texts, incident.Count(more, "more range", "more ranges"))
	}
	return strings.Join(texts, "; ")
}
