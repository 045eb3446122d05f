package health

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// maxGivenUp limits the notices of checkGivenUp, and those of checkDeadLetters.
const maxGivenUp = 10

// checkGivenUp reports the last record that each share group has given up in a topic. Package share has logged it.
func (w *Watch) checkGivenUp() (found []incident.Incident) {
	if w.GivenUp == nil {
		return nil
	}
	recent := w.GivenUp()
	for _, g := range recent[:min(len(recent), maxGivenUp)] {
		reason := fmt.Sprintf("after %d deliveries", g.Deliveries)
		if g.Rejected {
			reason = "because a member rejected it"
		}
		found = append(found, incident.Incident{Kind: incident.KindGivenUp, Key: hashKey(g.Topic + " " + g.Group),
			Subject:  incident.Subject{Group: g.Group, Topic: g.Topic},
			Summary:  fmt.Sprintf("has given up %s of %s", incident.Count(int(g.Count), "record", "records"), g.Topic),
			LastSeen: g.At,
			Names:    []acl.Resource{acl.Group(g.Group), acl.Topic(g.Topic)},
			Headline: "A share group has given up records",
			Detail: fmt.Sprintf("group %.200q gave up offset %d of %s-%d %s, at %s (%s of this topic recently)",
				g.Group, g.Last, g.Topic, g.Partition, reason, g.At.UTC().Format(time.RFC3339), incident.Count(int(g.Count), "record", "records")),
			Advice: fmt.Sprintf("%s shows the record; the group does not get it again",
				suggest.Command("barnabas consume %s -p %d --offset %d --max 1", g.Topic, g.Partition, g.Last))})
	}
	return found
}

// checkDeadLetters finds the share groups whose records wait for their dead letters.
func (w *Watch) checkDeadLetters() (found []incident.Incident) {
	if w.DeadLetters == nil {
		return nil
	}
	stalled := w.DeadLetters()
	for _, s := range stalled[:min(len(stalled), maxGivenUp)] {
		found = append(found, incident.Incident{Kind: incident.KindDeadLetter, Key: hashKey(s.Group),
			Subject:  incident.Subject{Group: s.Group, Topic: s.Source.Topic},
			Summary:  "cannot write the dead letters of " + s.Source.Topic,
			Names:    []acl.Resource{acl.Group(s.Group), acl.Topic(s.Source.Topic), acl.Topic(s.Queue)},
			Headline: "Records of a share group wait for their dead letters",
			Detail: fmt.Sprintf("group %.200q cannot write those of %s-%d to %.249q (%v). "+
				"The partition's deliveries stop when share.partition.max.record.locks records wait", s.Group, s.Source.Topic, s.Source.Partition, s.Queue, s.Err),
			Advice: fmt.Sprintf("make the dead letter topic writable; %s shows its replicas. To give the records up without dead letters, run %s",
				suggest.Command("barnabas topic describe %s", s.Queue), suggest.Command("barnabas config delete group %s errors.deadletterqueue.topic.name", s.Group))})
	}
	return found
}
