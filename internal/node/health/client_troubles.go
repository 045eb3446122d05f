package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// checkClients reports the clients that keep doing something wrong. Package activity has the rules. All brokers use the same keys, so
// tools show each incident once. others are the other open incidents. As the list of clients, all need Describe on the cluster.
func (w *Watch) checkClients(now time.Time, others []incident.Incident) (found []incident.Incident) {
	if w.Clients == nil {
		return nil
	}
	for _, f := range w.Clients.Failing() {
		// A member that keeps dropping out of its group has a notice that says more.
		isNamed := f.Code == protocol.ErrUnknownMemberID && slices.ContainsFunc(others, func(i incident.Incident) bool {
			return i.Kind == incident.KindRebalances && i.Subject.Group == f.Resource.Name
		})
		i := describeFailing(f, others)
		i.Since, i.LastSeen = now.Add(-f.Age), now.Add(-f.Quiet)
		if i.Subject.Topic != "" && w.Store.Image().Topic(i.Subject.Topic) == nil {
			i.Subject.Topic = "" // it has no page
		}
		isCreated := f.Code == protocol.ErrUnknownTopicOrPartition && isLookupOfTopic(f.API) && i.Subject.Topic != ""
		if !isNamed && !isCreated {
			found = append(found, i)
		}
	}
	for _, r := range w.Clients.Reconnectors() {
		found = append(found, describeReconnector(r, w.NodeID))
	}
	return found
}

func describeFailing(f activity.Failing, others []incident.Incident) incident.Incident {
	row := activity.RowOf(f.Code)
	i := incident.Incident{Kind: incident.KindFailing, Key: hashKey(f.Key), Names: append(f.Names(), acl.Cluster()),
		Subject: f.Subject, Summary: cmp.Or(f.Summary, summarizeFailing(&f)),
		Headline: "A client keeps failing", Detail: f.CodeName() + " in " + f.API, Advice: cmp.Or(strings.Join(f.Grants, "; "), f.Advice, row.Advice)}
	if f.MayBeIdle {
		i.Kind, i.Headline = incident.KindLookups, "A client only asks for addresses"
	}
	i.Subject.Topic = f.Topic
	if f.Resource.Type == acl.TopicResource {
		i.Subject.Topic = f.Resource.Name
	}
	if place := f.Place(); place != "" {
		i.Detail += " on " + place
	}
	if f.HasManyResources {
		i.Detail += " and others with ever new names"
	}
	if f.InstanceID != "" {
		i.Detail += fmt.Sprintf(" with group.instance.id %q", f.InstanceID)
	}
	if f.Reason != "" {
		i.Detail += fmt.Sprintf(" (%q)", f.Reason)
	}
	if f.Reason != "" && f.Advice == "" && (f.Listener != "" || strings.Contains(row.Advice, "as the reason says")) {
		i.Step = fmt.Sprintf("correct the client: %q", f.Reason)
	}
	if isOtherRetry(&f) {
		i.Advice, i.Step = "remove the cause that the reason names", fmt.Sprintf("remove the cause: %q", f.Reason)
	}
	if len(f.Grants) > 0 {
		i.Step = stepOfGrant(f.Grants[0])
	}
	i.Detail += " for"
	for _, c := range f.Clients {
		i.AddClients(nameClient(c))
	}
	if at := slices.IndexFunc(others, failsRequests); at >= 0 && row.IsOfCluster {
		i.Advice = fmt.Sprintf("first resolve the incident %q, which can cause this error", others[at].Headline)
		i.Step = ""
	}
	return i
}

// stepOfGrant returns the first command of a suggested grant, which is the remedy. But words that follow a command say how far it
// reaches, as for a prefix. No tool may show that command without them, so such a grant stays whole.
func stepOfGrant(grant string) string {
	parts := incident.SplitAtCode(grant)
	if len(parts) > 1 && parts[len(parts)-1].Text == "" {
		return "`" + parts[1].Text + "`"
	}
	return grant
}

// failsRequests reports whether an incident of the cluster can make the requests of correct clients fail.
func failsRequests(i incident.Incident) bool {
	ofStorage := []incident.Kind{incident.KindFailed, incident.KindFull, incident.KindKeyless, incident.KindRemote, incident.KindRemoteLoss}
	return i.Row().IsAboutAvailability || slices.Contains(ofStorage, i.Kind)
}

func describeReconnector(r activity.Reconnector, broker int32) incident.Incident {
	client := nameClient(r.Client)
	if r.HasManyIDs {
		client += ", one of many ids,"
	}
	return incident.Incident{Kind: incident.KindReconnects, Key: hashKey(r.Key), Names: []acl.Resource{acl.Cluster()}, Subject: r.Subject,
		Summary: "opens a connection for each record", Step: "make the application keep one producer for all its records",
		Headline: "A client opens a connection for each record",
		Detail:   fmt.Sprintf("%s has closed %d connections to broker %d recently, each after one or two writes", client, r.Connections, broker),
		Advice:   "make the application keep one producer for all its records; `barnabas client list` shows its software"}
}

func nameClient(n trafficapi.Name) string {
	if n.Principal == "" && n.ClientID == "" {
		return "a client at " + n.Host
	}
	if n.Principal == "" {
		return fmt.Sprintf("client %q at %s", n.ClientID, n.Host)
	}
	return fmt.Sprintf("client %q of %q at %s", n.ClientID, n.Principal, n.Host)
}
