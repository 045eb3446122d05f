package health

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// maxGivenUp limits the notices of checkGivenUp, and those of checkDeadLetters.
const maxGivenUp = 10

// checkGivenUp reports the last record that each share group has given up in a topic. Package share has logged it.
func (w *Watch) checkGivenUp() (found []finding) {
	if w.GivenUp == nil {
		return nil
	}
	recent := w.GivenUp()
	for _, g := range recent[:min(len(recent), maxGivenUp)] {
		reason := fmt.Sprintf("after %d deliveries", g.Deliveries)
		if g.Rejected {
			reason = "because a member rejected it"
		}
		found = append(found, finding{
			key:   fmt.Sprintf("%s %.8x", incident.KindGivenUp, sha256.Sum256([]byte(g.Topic+" "+g.Group))), // a group id can be long
			names: []acl.Resource{acl.Group(g.Group), acl.Topic(g.Topic)}, subject: incident.Subject{Group: g.Group},
			cause: fmt.Sprintf("A share group has given up records: group %.200q gave up offset %d of %s-%d %s, at %s (%s of this topic recently)",
				g.Group, g.Last, g.Topic, g.Partition, reason, g.At.UTC().Format(time.RFC3339), incident.Count(int(g.Count), "record", "records")),
			do: fmt.Sprintf("`%s` shows the record; the group does not get it again",
				commandLineForTopic("consume", g.Topic, fmt.Sprintf("-p %d --offset %d --max 1", g.Partition, g.Last)))})
	}
	return found
}

// deadLetterGrace is longer than a change of leaders takes.
const deadLetterGrace = 30 * time.Second

// checkDeadLetters finds the share groups whose records wait for their dead letters.
func (w *Watch) checkDeadLetters() (found []finding) {
	if w.DeadLetters == nil {
		return nil
	}
	stalled := w.DeadLetters()
	for _, s := range stalled[:min(len(stalled), maxGivenUp)] {
		found = append(found, finding{
			key: fmt.Sprintf("%s %.8x", incident.KindDeadLetter, sha256.Sum256([]byte(s.Group))), gracePeriod: deadLetterGrace, tentative: true,
			names: []acl.Resource{acl.Group(s.Group), acl.Topic(s.Source.Topic), acl.Topic(s.Queue)}, subject: incident.Subject{Group: s.Group},
			cause: fmt.Sprintf("Records of a share group wait for their dead letters: group %.200q cannot write those of %s-%d to %.249q (%v). "+
				"The partition's deliveries stop when share.partition.max.record.locks records wait", s.Group, s.Source.Topic, s.Source.Partition, s.Queue, s.Err),
			do: "`barnabas topic describe TOPIC` shows the leaders and in-sync replicas of the dead letter topic. To give the records up " +
				"without dead letters, run `barnabas config delete group GROUP errors.deadletterqueue.topic.name`",
			over: fmt.Sprintf("records of group %.200q no longer wait for dead letters", s.Group)})
	}
	return found
}
