package audit

import (
	"time"

	"github.com/barnabas-broker/barnabas/auth"
)

// Kind is the category of an event.
type Kind string

// The kinds of events.
const (
	Authentication Kind = "authentication" // a client authenticated, or failed to
	Authorization  Kind = "authorization"  // a request was denied because a permission is missing
	Administration Kind = "administration" // a request or the node itself changed the cluster, or tried to
	Access         Kind = "access"         // a connection reads or writes a topic that has barnabas.audit.access
	Coverage       Kind = "coverage"       // something has changed what the audit logs contain; see coverage.go
)

// Outcome is the result of what the event records.
type Outcome string

// The outcomes.
const (
	Begun     Outcome = "begun" // the request is about to be executed; written only with Options.FailClosed
	Succeeded Outcome = "succeeded"
	Failed    Outcome = "failed"
	Denied    Outcome = "denied"
	Allowed   Outcome = "allowed" // an access was authorized; it may still fail, or find no records

	Continued Outcome = "continued" // a connection is still in use after the [Span] of its login
	Ended     Outcome = "ended"     // a [Span] is over
	Closed    Outcome = "closed"    // the node has closed a connection, because its credential or its session has ended
)

// Event is one entry of the audit log. Empty fields are omitted from its JSON.
type Event struct {
	Time    time.Time `json:"time"`
	Node    int32     `json:"node"`
	Kind    Kind      `json:"kind"`
	Outcome Outcome   `json:"outcome"`

	// Until is set in the two entries of a [Span]. In the first, it is the time at which the span ends at the latest. In the one
	// with the outcome Ended, it is the last use, and Since is the Time of the first entry. In a count of events, Since is
	// the time of the first event.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`

	// The client and its connection.
	Principal  string `json:"principal,omitempty"`
	Tried      string `json:"tried,omitempty"`    // in a failed login: the user that the client has named, or its [NameKey] hash
	Previous   string `json:"previous,omitempty"` // principal of the connection before this authentication
	Peer       string `json:"peer,omitempty"`
	Listener   string `json:"listener,omitempty"`
	Connection uint64 `json:"connection,omitempty"`
	ClientID   string `json:"clientId,omitempty"`
	Mechanism  string `json:"mechanism,omitempty"`

	// The credential.
	OldPassword bool     `json:"oldPassword,omitempty"` // the login used a previous password, which stays valid for a time after a change
	Token       string   `json:"token,omitempty"`       // the id of the delegation token; Principal is its owner
	Requester   string   `json:"requester,omitempty"`   // in a login by a token: the principal that created the token
	Serial      string   `json:"serial,omitempty"`      // the serial number of the client's certificate
	Issuer      string   `json:"issuer,omitempty"`      // the issuer of the client's certificate
	Groups      []string `json:"groups,omitempty"`      // the groups that the client got at its login
	GroupsFrom  string   `json:"groupsFrom,omitempty"`  // the source of Groups; see [Event.SetGroups]

	// The request.
	API           string `json:"api,omitempty"`
	Version       int16  `json:"version,omitempty"`
	CorrelationID int32  `json:"correlationId,omitempty"`
	Operation     string `json:"operation,omitempty"`
	Resource      string `json:"resource,omitempty"`

	// The decision and its reason.
	Rule   string `json:"rule,omitempty"`
	Grant  string `json:"grant,omitempty"` // the command that would allow the denied request
	DryRun bool   `json:"dryRun,omitempty"`
	Reason string `json:"reason,omitempty"`

	Changes []Change `json:"changes,omitempty"`
	// Repeated is the number of further events that this entry stands for.
	Repeated int64 `json:"repeated,omitempty"`

	// NoPermission is true if the client lacks every permission that a request of this API needs in order to change anything. The
	// Log rate-limits such events.
	NoPermission bool `json:"-"`
	// HasNoEffect is true if the request was only validated, or was rejected as a whole. Such an event goes to the sinks, but not
	// to Options.Logger.
	HasNoEffect bool `json:"-"`

	isTriedKnown bool // an account has the name in Tried, so the Log does not hide it
}

// SetFailure records why a login has failed, and which user the client has named.
func (e *Event) SetFailure(reason error) {
	e.Outcome, e.Reason = Failed, reason.Error()
	e.Tried, e.isTriedKnown = auth.TriedUser(reason)
}

// SetGroups sets e.Groups to the groups of a login, and e.GroupsFrom to their source. The caller must have set e.Mechanism,
// because the source depends on it.
func (e *Event) SetGroups(who auth.Principal) {
	e.Groups = who.GroupNames()
	_, isLinked := who.LinkedAccount()
	switch {
	case e.Groups == nil, e.Mechanism == "ENVELOPE": // the broker that forwards a client has recorded the source
	case e.Mechanism == auth.MechanismGSSAPI && !isLinked:
		e.GroupsFrom = auth.FromPAC
	case who.IsAccount(), isLinked:
		e.GroupsFrom = auth.FromLDAP
	case e.Mechanism == "TLS":
		e.GroupsFrom = auth.FromCertificate
	default:
		e.GroupsFrom = auth.FromToken
	}
}

// Change is one thing that an administrative request names.
type Change struct {
	Resource string `json:"resource"`
	What     string `json:"what,omitempty"` // the change, e.g. retention.ms=1000; secrets appear as [redacted]
	Error    string `json:"error,omitempty"`
}
