package health

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/log"
)

// checkProducers reports a shortage of the memory for producers. All stages are one incident, with the headline of the worst.
func (w *Watch) checkProducers() []incident.Incident {
	if w.Producers == nil {
		return nil
	}
	u, minutes := w.Producers(), int(log.ProducerRetryWindow.Minutes())
	headline, risks := "", ""
	advice := "give the broker more memory, or let applications keep their producers instead of creating new ones"
	if u.Count > u.ForgetFrom/5*4 {
		headline = "The memory for producer ids is nearly used up"
	}
	if u.Now.Sub(u.Forgot) < log.ProducerRetryWindow {
		headline = "Producer ids are forgotten before producer.id.expiration.ms"
		risks = fmt.Sprintf(". A batch that is retried after more than %d minutes can be stored twice", minutes)
	}
	if u.Now.Sub(u.ForgotActive) < log.ProducerRetryWindow {
		risks += ". Followers have forgotten active producers, so any retry can be stored twice if this broker becomes their leader"
	}
	if u.Now.Sub(u.Waited) < time.Minute {
		headline = "New producers wait for memory"
		risks += fmt.Sprintf(". New producers of %q get NOT_ENOUGH_REPLICAS until others have been idle for %d minutes",
			u.WaitingPrincipal.Type+":"+u.WaitingPrincipal.Name, minutes)
	}
	if headline == "" {
		return nil
	}
	detail := fmt.Sprintf("the broker has %d pairs of producer and partition, the most in %s, and forgets idle ones above %d", u.Count, u.Largest, u.ForgetFrom)
	return []incident.Incident{{Kind: incident.KindProducerIDs, Headline: headline, Detail: detail + risks, Advice: advice}}
}
