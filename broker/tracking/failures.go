package tracking

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noteFailures reports an error code of a finished request to the table of clients, once for each resource that has it.
func (c *Conn) noteFailures(r *network.Request, code protocol.ErrorCode, now time.Time) {
	row := activity.RowOf(code)
	class := row.ClassIn(r.APIName())
	if class == activity.Normal || r.API == nil { // Rejected reports the steps of a login
		return
	}
	if r.Session.IsRepresented() || r.ClientID == toolClientID {
		class = min(class, activity.Occasional)
	}
	var noted []acl.Resource
	for _, found := range bestExplained(r.Outcome.Failures, code) {
		f := c.describeFailure(found, row)
		f.API, f.Class = r.API.Name, class
		isCreated := r.Key == protocol.KeyMetadata && code == protocol.ErrUnknownTopicOrPartition && c.Context.Image().Topic(found.Topic) != nil
		isResultOfMethod := r.Key == protocol.KeyAdmin && f.Denied == nil
		if !isCreated && !isResultOfMethod && !slices.Contains(noted, f.Resource) {
			noted = append(noted, f.Resource)
			c.Activity.NoteFailure(f, now)
		}
	}
}

const (
	reasonNoTopic    = "the topic does not exist"
	maxMissingTopics = 4
)

// noteMissingTopics counts a heartbeat as a failure while its member subscribes to a topic that does not exist. Where the broker
// assigns the partitions, no response has that error. A heartbeat has the subscription only if it has changed.
func (c *Conn) noteMissingTopics(r *network.Request) {
	var subscribed []string
	switch req := r.Msg.(type) {
	case *kmsg.ConsumerGroupHeartbeatRequest:
		subscribed = req.SubscribedTopicNames
	case *kmsg.ShareGroupHeartbeatRequest:
		subscribed = req.SubscribedTopicNames
	default:
		return
	}
	if subscribed == nil {
		subscribed = c.missingTopics
	}
	c.missingTopics = nil
	image := c.Context.Image()
	for _, name := range subscribed {
		hasRoom := len(c.missingTopics) < maxMissingTopics && len(name) < 256
		// A client that reads its own last error must not learn whether a hidden topic exists.
		if hasRoom && image.Topic(name) == nil && c.Context.Decide(r, acl.Describe, acl.Topic(name)).Allowed {
			c.missingTopics = append(c.missingTopics, name)
			c.Activity.NoteFailure(activity.Failure{API: r.API.Name, Code: protocol.ErrUnknownTopicOrPartition, Class: activity.Mistake,
				Resource: acl.Topic(name), Reason: reasonNoTopic}, r.Received)
		}
	}
}

// toolClientID is the client id of this program's commands. Their user sees each error, as in the console, and may well repeat a typo.
const toolClientID = "barnabas"

// bestExplained returns the failures with a code about which the most is known, and at least one. The others repeat them: a
// response may have the denial of a group once for each topic.
func bestExplained(all []network.Failure, code protocol.ErrorCode) []network.Failure {
	best, most := []network.Failure{{Code: code}}, -1
	for _, f := range all {
		known := 0
		if _, isDenial := errors.AsType[*request.Denial](f.Reason); isDenial {
			known = 2
		} else if f.Names != (network.Names{}) {
			known = 1
		}
		switch {
		case f.Code != code:
		case known > most:
			best, most = append(best[:0], f), known
		case known == most:
			best = append(best, f)
		}
	}
	return best
}

// describeFailure chooses the resource of a failure, and puts its reason into words.
func (c *Conn) describeFailure(found network.Failure, row *activity.CodeRow) activity.Failure {
	f, image := activity.Failure{Code: found.Code}, c.Context.Image()
	if t := image.TopicByID(found.TopicID); t != nil && found.Topic == "" {
		found.Topic = t.Name
	}
	for _, r := range []acl.Resource{acl.Topic(found.Topic), acl.Group(found.Group), acl.TransactionalID(found.TransactionalID)} {
		if r.Name != "" && (f.Resource.Name == "" || r.Type == row.About) {
			f.Resource = r
		}
	}
	if f.Resource.Type == acl.GroupResource {
		f.InstanceID = found.InstanceID
	}
	if found.Reason != nil {
		f.Reason = strings.TrimPrefix(strings.TrimPrefix(found.Reason.Error(), f.Code.Error()), ": ")
	}
	if f.Reason != "" && f.Resource.Type != acl.TopicResource {
		f.Topic = found.Topic
	}
	_, f.IsShortISR = errors.AsType[replication.ShortISRError](found.Reason)
	if denial, ok := errors.AsType[*request.Denial](found.Reason); ok {
		f.Denied, f.IsProducer = &denial.Action, denial.IsProducer
	}
	if f.Code == protocol.ErrUnknownTopicOrPartition && found.Topic != "" {
		f.Reason = reasonNoTopic
		if t := image.Topic(found.Topic); t != nil {
			f.Reason = fmt.Sprintf("the last partition of the topic is %d", len(t.Partitions)-1)
		}
	}
	return f
}

// Rejected reports a rejected login or connection to the table; see [network.RejectionObserver].
func Rejected(table *activity.Table, r network.Rejection) {
	failure, isFailure := errors.AsType[*auth.Failure](r.Reason)
	if isFailure && failure.IsOutage { // a notice would tell the operator to correct a client that does nothing wrong
		return
	}
	f := activity.Failure{API: r.Step, Code: r.Code, Class: activity.Occasional, Reason: r.Reason.Error()}
	isNoScanner := r.Conn != nil || r.HasCredentials || r.ClientID != ""
	if isNoScanner && !strings.HasPrefix(r.ClientID, toolClientID) {
		f.Class = activity.Mistake
	}
	if r.Conn != nil {
		if c := request.ClientOfConn(r.Conn).Activity; c.IsIdentified() {
			c.NoteFailure(f, time.Now())
			return
		}
	}
	f.Listener, f.Client = r.Listener, trafficapi.Name{Principal: r.Principal, ClientID: r.ClientID, Host: r.Host.String()}
	hasNoPassword := slices.Contains([]string{"", network.ByTLS, network.BySASL, auth.MechanismGSSAPI, auth.MechanismOAuthBearer}, r.Mechanism)
	switch {
	case isFailure && failure.User.Name != "":
		f.Client.Principal, f.Reason = failure.User.String(), "a wrong password for "+r.Mechanism
	case hasNoPassword:
	case r.HasCredentials: // the name of an unknown user may be a password
		f.Reason = "an unknown user or invalid credentials for " + r.Mechanism
	default:
		f.Reason = "the broker could not check the credentials for " + r.Mechanism
	}
	if r.Mechanism != "" && r.Code == protocol.None && !r.HasCredentials { // a slow broker can cause it
		f.Class = activity.Occasional
	}
	table.NoteFailure(f, r.Host)
}
