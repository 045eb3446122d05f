package tracking

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	evidenceTimeout  = 5 * time.Second
	maxExistingNames = 1000
)

// Review gathers what the brokers know about the clients that fail.
type Review struct {
	*request.Context
	survey       *activity.Survey
	broker       func(id int32) kmsg.Requestor
	transactions func() *txn.Coordinator
}

// NewReview sets the reviewer of c.Clients. It does not call the functions, which return the client for another broker, and the
// coordinator of this one.
func NewReview(c *request.Context, broker func(id int32) kmsg.Requestor, transactions func() *txn.Coordinator) *Review {
	v := &Review{Context: c, survey: activity.NewSurvey(c.Clients), broker: broker, transactions: transactions}
	c.Clients.Reviewer = failureReviewer{c, v.survey}
	return v
}

// Run asks the brokers until ctx ends.
func (v *Review) Run(ctx context.Context) { v.survey.Run(ctx, v.gatherEvidence) }

// failureReviewer is the [activity.Reviewer]. It judges by the present ACLs, and not by those at the time of the failure.
type failureReviewer struct {
	*request.Context
	survey *activity.Survey
}

// IsOver implements [activity.Reviewer].
func (r failureReviewer) IsOver(f *activity.Failure) bool {
	switch {
	case f.Denied != nil && f.EarlierName != "": // an ACL for only the last of ever new names does not help
		earlier := *f.Denied
		earlier.Resource.Name = f.EarlierName
		return r.isAllowed(f.Denied) && r.isAllowed(&earlier)
	case f.Denied != nil:
		return r.isAllowed(f.Denied)
	case f.IsAbsence:
		return r.mayHaveArrived(f.Client.Principal, trafficapi.Question{Listener: f.Listener, Host: f.Client.Host})
	}
	return false
}

// isAllowed reports whether the request that was denied would now pass that check. Some handlers accept one of several permissions.
func (r failureReviewer) isAllowed(a *acl.Action) bool {
	may := func(op acl.Operation, resource acl.Resource) bool {
		return r.Access.Authorize(a.Principal, a.Host, op, resource).Allowed
	}
	isOrdinaryTopic := a.Resource.Type == acl.TopicResource && !r.IsProtected(a.Resource.Name)
	switch {
	case a.Operation == acl.ClusterAction && r.UsesClusterSecret:
		return false
	case may(a.Operation, a.Resource):
		return true
	case a.IsProducerIDRequest():
		return r.Access.AuthorizeAny(a.Principal, a.Host, acl.Write, acl.TopicResource).Allowed
	case a.Operation == acl.Create && a.API != "CreateTopics" && r.Image().Topic(a.Resource.Name) != nil:
		return true
	case a.Operation == acl.Create, a.API == "DeleteTopics":
		return isOrdinaryTopic && a.Operation != acl.Describe && may(a.Operation, acl.Cluster())
	}
	return false
}

func (r failureReviewer) mayHaveArrived(principal string, q trafficapi.Question) bool {
	if r.Clients.HasArrived(q.Listener, q.Host) {
		return true
	}
	if !r.Image().HasSeveralBrokers() {
		return false
	}
	e, isKnown := r.survey.Evidence(principal, q)
	return !isKnown || e.HasArrived || e.IsPartial
}

// Grant implements [activity.Reviewer].
func (r failureReviewer) Grant(f *activity.Failure) string {
	a := f.Denied
	if a == nil {
		return ""
	}
	d := request.Denial{Action: *a, Decision: r.Access.Authorize(a.Principal, a.Host, a.Operation, a.Resource), IsProducer: f.IsProducer}
	if d.Decision.Allowed { // the earlier name is still denied, or only the cluster's secret would help
		d.Decision = acl.Decision{}
	}
	advice := ""
	if r.ACLs != nil {
		existing := func(prefix acl.Resource) request.Existing { return r.existing(f.Client.Principal, prefix) }
		advice = d.PrefixAdvice(f.Client.ClientID, f.EarlierName, r.ACLs, existing)
	}
	if advice == "" && f.EarlierName == "" {
		return d.Advice()
	}
	return advice
}

// existing returns the transactional ids or the topics with a prefix. The topics include those that can be undeleted.
func (r failureReviewer) existing(principal string, prefix acl.Resource) (found request.Existing) {
	if prefix.Type == acl.TransactionalIDResource {
		e, isKnown := r.survey.Evidence(principal, trafficapi.Question{TransactionalPrefix: prefix.Name})
		return request.Existing{Names: e.TransactionalIDs, IsPartial: e.IsPartial, IsPending: !isKnown}
	}
	image := r.Image()
	for t := range image.TopicsFrom(prefix.Name) {
		if !strings.HasPrefix(t.Name, prefix.Name) || len(found.Names) > maxExistingNames {
			break
		}
		found.Names = append(found.Names, t.Name)
	}
	for t := range image.DeletedTopics() {
		name := t.Topic.Name
		if strings.HasPrefix(name, prefix.Name) && len(found.Names) <= maxExistingNames && !slices.Contains(found.Names, name) {
			found.Names = append(found.Names, name)
		}
	}
	found.IsPartial = len(found.Names) > maxExistingNames
	return found
}

// gatherEvidence asks all brokers that are alive. The result is partial if one does not respond, as those of Apache Kafka never do.
func (v *Review) gatherEvidence(ctx context.Context, questions []trafficapi.Question) []trafficapi.Evidence {
	ctx, cancel := context.WithTimeout(ctx, evidenceTimeout)
	defer cancel()
	image := v.Image()
	others := slices.DeleteFunc(slices.Clone(image.Brokers()), func(other *metadata.Broker) bool { return other.Fenced || other.ID == v.NodeID })
	responses := make([][]trafficapi.Evidence, len(others))
	var asking sync.WaitGroup
	for i, other := range others {
		asking.Go(func() { responses[i], _ = adminapi.ClientEvidence.Call(ctx, v.broker(other.ID), questions) })
	}
	sums := v.ownEvidence(questions)
	asking.Wait()
	for _, response := range responses {
		for i := range sums {
			if len(response) == len(sums) {
				sums[i].Add(response[i])
			} else {
				sums[i].IsPartial = true
			}
		}
	}
	return sums
}

// HandleEvidence implements [adminapi.ClientEvidence].
func (v *Review) HandleEvidence(_ context.Context, _ adminapi.Filter, questions []trafficapi.Question) ([]trafficapi.Evidence, error) {
	if len(questions) > trafficapi.MaxQuestions {
		return nil, protocol.Errorf(protocol.ErrInvalidRequest, "more than %d questions", trafficapi.MaxQuestions)
	}
	return v.ownEvidence(questions), nil
}

func (v *Review) ownEvidence(questions []trafficapi.Question) []trafficapi.Evidence {
	found := make([]trafficapi.Evidence, len(questions))
	var ids []string
	isComplete := true
	if slices.ContainsFunc(questions, func(q trafficapi.Question) bool { return q.TransactionalPrefix != "" }) {
		ids, isComplete = v.transactionalIDs()
	}
	for i, q := range questions {
		if q.TransactionalPrefix == "" {
			found[i].HasArrived = v.Clients.HasArrived(q.Listener, q.Host)
			continue
		}
		found[i].IsPartial = !isComplete
		for _, id := range ids {
			if strings.HasPrefix(id, q.TransactionalPrefix) {
				found[i].Add(trafficapi.Evidence{TransactionalIDs: []string{id}})
			}
		}
	}
	return found
}

// transactionalIDs returns those that this broker coordinates. They are not complete while some have no coordinator that serves.
func (v *Review) transactionalIDs() (ids []string, isComplete bool) {
	_, code := v.transactions().List(func(d *txn.Description) bool {
		ids = append(ids, d.TransactionalID)
		return false
	})
	state := v.Image().Topic(metadata.TransactionStateTopic)
	isOffline := state != nil && slices.ContainsFunc(state.Partitions, func(p *metadata.Partition) bool { return p.Leader == metadata.NoLeader })
	return ids, code == protocol.None && !isOffline
}
