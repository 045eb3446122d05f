package acl

import (
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Filter selects ACLs, as DescribeAcls and DeleteAcls do. An ACL must match all fields. A field matches every ACL if it is nil, or if its
// value is AnyResource, AnyPattern, AnyOperation or AnyPermission.
type Filter struct {
	ResourceType ResourceType
	ResourceName *string
	PatternType  PatternType // MatchPattern selects every pattern that covers the name
	Principal    *string
	Host         *string
	Operation    Operation
	Permission   Permission
}

// Everything selects all ACLs.
var Everything = Filter{ResourceType: AnyResource, PatternType: AnyPattern, Operation: AnyOperation, Permission: AnyPermission}

// Validate returns an error, in Apache's words, if a field of the filter has a number that Kafka does not know.
func (f *Filter) Validate() error {
	switch {
	case f.ResourceType <= UnknownResource || f.ResourceType >= resourceTypeCount || f.PatternType <= UnknownPattern || f.PatternType > Prefixed:
		return protocol.Errorf(protocol.ErrInvalidRequest, "Unknown patternFilter.")
	case f.Operation <= UnknownOperation || f.Operation >= operationCount || f.Permission <= UnknownPermission || f.Permission > Allow:
		return protocol.Errorf(protocol.ErrInvalidRequest, "Unknown entryFilter.")
	}
	return nil
}

// Matches reports whether the filter selects b. User:* in a filter is not a wildcard: it selects only ACLs whose principal
// is literally User:*.
func (f *Filter) Matches(b *Binding) bool {
	if (f.ResourceType != AnyResource && f.ResourceType != b.ResourceType) ||
		(f.Principal != nil && *f.Principal != b.Principal) || (f.Host != nil && *f.Host != b.Host) ||
		(f.Operation != AnyOperation && f.Operation != b.Operation) ||
		(f.Permission != AnyPermission && f.Permission != b.Permission) {
		return false
	}
	if f.PatternType != AnyPattern && f.PatternType != MatchPattern && f.PatternType != b.PatternType {
		return false
	}
	switch {
	case f.ResourceName == nil:
		return true
	case f.PatternType != MatchPattern:
		return *f.ResourceName == b.ResourceName
	case b.PatternType == Literal:
		return *f.ResourceName == b.ResourceName || b.ResourceName == Wildcard
	case b.PatternType == Prefixed:
		return strings.HasPrefix(*f.ResourceName, b.ResourceName)
	default:
		return false
	}
}
