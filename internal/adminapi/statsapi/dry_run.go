package statsapi

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
)

// DryRunPart is one item of a broker's report on a dry run of the ACLs. Exactly one field is set. The state comes first.
type DryRunPart struct {
	State  *DryRunState  `json:",omitempty"`
	Denial *DryRunDenial `json:",omitempty"`
}

// Key orders the parts.
func (p DryRunPart) Key() string {
	switch d := p.Denial; {
	case d == nil:
		return "0"
	case d.Host.IsValid():
		return fmt.Sprintf("2 %q %v", d.Principal, d.Host)
	default:
		return fmt.Sprintf("1 %q %d %q %d", d.Principal, d.Resource.Type, d.Resource.Name, d.Operation)
	}
}

// DryRunState says what the denials of one broker cover.
type DryRunState struct {
	IsOn         bool      // the broker has an authorizer and barnabas.acl.dry.run
	Since        time.Time // the broker's start
	IsIncomplete bool      // the broker had no room for some denials
}

// DryRunDenial is an action that a dry run has let pass, and that the present ACLs would still deny.
type DryRunDenial struct {
	Principal string
	Operation acl.Operation
	Resource  acl.Resource
	Last      time.Time
	// Host is set only for clients without a login. They have one denial for each address, which is their last one.
	Host netip.Addr
	// Advice says what to do if no ACL should simply allow the action, and is empty otherwise.
	Advice string `json:",omitempty"`
}
