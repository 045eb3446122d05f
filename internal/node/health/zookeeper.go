package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
)

// ProtectZnodesAdvice says what to do about open znodes.
const ProtectZnodesAdvice = "give all brokers a login to ZooKeeper, then zookeeper.set.acl=true, " +
	"and then run `barnabas security protect-znodes server.properties`"

// ZooKeeper has what is wrong with the security of ZooKeeper. A field is empty if nothing is known.
type ZooKeeper struct {
	OpenZnodes    string // describes them, in lower case
	ConnectError  error  // why the last connection has failed
	ConnectAdvice string // for that error
}

func (w *Watch) zooKeeper() ZooKeeper {
	if w.ZooKeeper == nil {
		return ZooKeeper{}
	}
	return w.ZooKeeper()
}

// checkOpenZnodes finds znodes that every client of ZooKeeper can change.
func (w *Watch) checkOpenZnodes() []incident.Incident {
	open := w.zooKeeper().OpenZnodes
	if open == "" {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindOpenZnodes,
		Headline: "The metadata is not protected, because " + open,
		Advice:   ProtectZnodesAdvice}}
}

const (
	// deletionTime is how long a running broker may take to delete its replicas of a topic.
	deletionTime = 30 * time.Second
	// maxNamedDeletions is how many topics an incident names.
	maxNamedDeletions = 5
)

// checkDeletions finds the brokers for which deletions of topics wait. Only the controller knows them.
func (w *Watch) checkDeletions(now time.Time) (found []incident.Incident) {
	store, ok := metadata.Serving(w.Store).(metadata.ZooKeeperStore)
	if !ok {
		return nil
	}
	for id, b := range store.ZooKeeperStatus().AwaitedBrokers {
		advice := fmt.Sprintf("start broker %d; if it will not return, `barnabas cluster remove %d --execute` ends the wait", id, id)
		if store.Image().Broker(id) != nil {
			if now.Sub(b.Since) < deletionTime {
				continue
			}
			advice = fmt.Sprintf("broker %d runs, but does not confirm the deletion; its log and that of broker %d say why", id, w.NodeID)
		}
		named := b.Topics[:min(len(b.Topics), maxNamedDeletions)]
		i := incident.Incident{Kind: incident.KindDeletion, Key: fmt.Sprint(id), Broker: &id, Since: b.Since, Advice: advice,
			Headline: fmt.Sprintf("The deletion of %s waits for broker %d", incident.Count(len(b.Topics), "topic", "topics"), id),
			Detail:   "no new topic can have the name " + strings.Join(named, " or ")}
		if others := len(b.Topics) - len(named); others > 0 {
			i.Detail += ", or that of " + incident.Count(others, "other topic", "other topics")
		}
		for _, topic := range named {
			i.Names = append(i.Names, acl.Topic(topic))
		}
		found = append(found, i)
	}
	return found
}
