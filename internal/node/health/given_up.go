package health

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// maxGivenUp limits the notices of checkGivenUp.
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
