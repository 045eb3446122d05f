package request

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxGrantBytes is the longest command that is suggested. A longer command is left out, because it must never be shown truncated.
const maxGrantBytes = 400

// Denial describes an action that the authorizer has denied. It is an error, so that it can be recorded as the reason for an error code
// in a response.
type Denial struct {
	acl.Action
	Decision acl.Decision
	// IsProducer is true if the client seems to be a producer; see isOfProducer. It is only a guess, because producers and consumers both
	// begin with a Metadata request, which does not say what the client will do next.
	IsProducer bool
}

func (d *Denial) Error() string {
	return fmt.Sprintf("%s on the %s is denied: %s", d.Operation.Name(), strings.ToLower(d.Resource.Type.Name()), d.Decision.Why())
}

// Grant is a suggestion to the operator on how to allow a denied action.
type Grant struct {
	Text      string        // what Command does, or why no command is suggested
	Command   string        // a command line; may be empty
	Operation acl.Operation // the operation that Command allows; 0 if Command creates no ACL
}

// Grants returns at least one suggestion, the most likely first. A suggestion covers the client's work on the resource, and not only the
// denied request. For example, if a producer is denied Describe in Metadata, the suggestion is to allow Write.
//
// An operator may run a command without checking it, and the client has chosen the names in it. So a command applies only to one
// principal that has logged in, and to one literal resource name. Only [Denial.PrefixAdvice] suggests prefixes.
func (d *Denial) Grants() []Grant {
	if reason := d.whyNoCommand(); reason != "" {
		return []Grant{{Text: reason}}
	}
	if d.Decision.Reason == acl.MatchingACL {
		return []Grant{{Text: "delete the ACL that denies it", Command: d.Decision.Binding.DeleteCommand().Text()}}
	}
	grant := func(op acl.Operation, text string) Grant {
		return Grant{Text: text, Command: d.allow(acl.Literal, d.Resource.Name, op).CreateCommand().Text(), Operation: op}
	}
	read, write := grant(acl.Read, "allow a consumer to Read and Describe"), grant(acl.Write, "allow a producer to Write and Describe")
	switch {
	case d.Operation == acl.Create && d.API == "Metadata":
		return []Grant{grant(acl.Create, "the topic does not exist; create it, or allow Create")}
	case d.Operation != acl.Describe:
	case d.API == "Metadata" && d.IsProducer:
		return []Grant{write, read}
	case d.API == "Metadata":
		return []Grant{read, write}
	case d.API == "FindCoordinator" && d.Resource.Type == acl.TransactionalIDResource:
		return []Grant{write}
	case slices.Contains([]string{"FindCoordinator", "OffsetFetch", "ListOffsets", "OffsetForLeaderEpoch"}, d.API), strings.HasSuffix(d.API, "Heartbeat"):
		return []Grant{read}
	}
	return []Grant{grant(d.Operation, "allow "+d.Operation.Name())}
}

// recordedGrant returns the suggestion for a log line or an audit entry, which have room for one command. Producers, consumers and
// monitoring tools all begin with Describe on a topic. An operator who runs a wrong guess would let a producer read the topic, or a
// consumer write to it. So the command allows only Describe, and the client's next denial shows what else it needs.
func (d *Denial) recordedGrant() Grant {
	first := d.Grants()[0]
	if d.Resource.Type != acl.TopicResource || first.Operation == 0 || first.Operation == d.Operation {
		return first
	}
	return Grant{Text: "a producer needs Write, and a consumer Read; the command allows only " + d.Operation.Name(),
		Command: d.allow(acl.Literal, d.Resource.Name, d.Operation).CreateCommand().Text(), Operation: d.Operation}
}

// whyNoCommand returns the advice for a denial for which no command can safely be suggested. It returns "" if a command can be.
func (d *Denial) whyNoCommand() string {
	command, advice := d.GrantCommand(d.Decision)
	isInternal := d.Resource.Type == acl.TopicResource && (metadata.IsInternal(d.Resource.Name) || d.Resource.Name == metadata.SchemasTopic)
	switch {
	case advice != "":
		return advice
	case d.Resource.Type == acl.ClusterResource, d.Decision.Reason == acl.ProtectedTopic, isInternal:
		return "this permission concerns the whole cluster; grant it only to an administrator"
	case len(command) > maxGrantBytes:
		return "no command is suggested for such long names"
	}
	return ""
}

// Advice returns the grants as one text.
func (d *Denial) Advice() string {
	var all []string
	for _, g := range d.Grants() {
		if g.Command != "" {
			g.Text += " with `" + g.Command + "`"
		}
		all = append(all, g.Text)
	}
	return strings.Join(all, ", or ")
}

// explain passes the denial to [network.Request.Explain], as the reason for an error code such as TOPIC_AUTHORIZATION_FAILED. The code
// depends on the type of the resource. The reason is reported only if the response really contains that code.
func (d *Denial) explain(r *network.Request) {
	name := d.Resource.Name
	switch d.Resource.Type {
	case acl.TopicResource:
		r.Explain(protocol.ErrTopicAuthorizationFailed, network.Names{Topic: name}, d)
	case acl.GroupResource:
		r.Explain(protocol.ErrGroupAuthorizationFailed, network.Names{Group: name}, d)
	case acl.TransactionalIDResource:
		r.Explain(protocol.ErrTransactionalIDAuthorizationFailed, network.Names{TransactionalID: name}, d)
	case acl.ClusterResource:
		r.Explain(protocol.ErrClusterAuthorizationFailed, network.Names{}, d)
	}
}

// isOfProducer guesses whether a Metadata request comes from a producer. If the client's other requests show that it only produces or only
// consumes, the guess follows them. Otherwise the guess relies on the defaults of client libraries: Java's consumers have "consumer" in
// their client id, and librdkafka's consumers do not allow the automatic creation of topics.
func isOfProducer(r *network.Request) bool {
	req, isMetadata := r.Msg.(*kmsg.MetadataRequest)
	if !isMetadata || ClientOf(r).Activity.HasOnlyRole(acl.Read) {
		return false
	}
	return ClientOf(r).Activity.HasOnlyRole(acl.Write) || (req.AllowAutoTopicCreation && !strings.Contains(r.ClientID, "consumer"))
}
