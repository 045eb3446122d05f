package ops

import "github.com/barnabas-broker/barnabas/acl"

// NamedACL is an ACL with the names that Kafka's tools use. Commands print it, and backups store it, so its JSON must not change.
type NamedACL struct {
	ResourceType string `json:"resourceType"`
	ResourceName string `json:"resourceName"`
	PatternType  string `json:"patternType"`
	Principal    string `json:"principal"`
	Permission   string `json:"permission"`
	Operation    string `json:"operation"`
	Host         string `json:"host"`
}

// NameACL returns an ACL with names.
func NameACL(b acl.Binding) NamedACL {
	return NamedACL{ResourceType: b.ResourceType.Name(), ResourceName: b.ResourceName, PatternType: b.PatternType.Name(),
		Principal: b.Principal, Permission: b.Permission.Name(), Operation: b.Operation.Name(), Host: b.Host}
}

// NameACLs is [NameACL] for a list. The result is never nil.
func NameACLs(bindings []acl.Binding) []NamedACL { return mapSlice(bindings, NameACL) }

// Binding reverses [NameACL]. Names that do not exist become values that Validate rejects.
func (a NamedACL) Binding() *acl.Binding {
	return &acl.Binding{ResourceType: acl.ParseResourceType(a.ResourceType), ResourceName: a.ResourceName, PatternType: acl.ParsePatternType(a.PatternType),
		Principal: a.Principal, Permission: acl.ParsePermission(a.Permission), Operation: acl.ParseOperation(a.Operation), Host: a.Host}
}
