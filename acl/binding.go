package acl

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Binding is one ACL. It allows or denies an operation to a principal, on all resources that match its pattern. The first three
// fields are the pattern. Bindings can be compared with ==.
type Binding struct {
	ResourceType ResourceType
	ResourceName string
	PatternType  PatternType
	Principal    string // Type:name; User:* is every principal
	Host         string // an IP address or a network; * is every host
	Operation    Operation
	Permission   Permission
}

// Validate returns an error if the ACL is invalid, so that a client may not create it. The messages follow Apache Kafka's.
func (b *Binding) Validate() error {
	invalid := func(format string, args ...any) error {
		return protocol.Errorf(protocol.ErrInvalidRequest, format, args...)
	}
	switch {
	case b.ResourceType == ClusterResource && b.ResourceName != ClusterName:
		return invalid("The only valid name for the CLUSTER resource is %s", ClusterName)
	case b.ResourceName == "":
		return invalid("Invalid empty resource name")
	case b.ResourceType <= AnyResource || b.ResourceType >= resourceTypeCount:
		return invalid("Invalid resourceType %s", b.ResourceType)
	case b.PatternType != Literal && b.PatternType != Prefixed:
		return invalid("Invalid patternType %s", b.PatternType)
	case b.Operation <= AnyOperation || b.Operation >= operationCount:
		return invalid("Invalid operation %s", b.Operation)
	case b.Permission != Deny && b.Permission != Allow:
		return invalid("Invalid permissionType %s", b.Permission)
	}
	if b.Host == "" {
		return invalid("The host of an ACL must not be empty")
	}
	if _, ok := parseHost(b.Host); !ok && strings.Contains(b.Host, "/") {
		return invalid("Invalid network in the host of an ACL: %s", b.Host)
	}
	if _, ok := parsePrincipal(b.Principal); !ok {
		return invalid("Could not parse principal from `%s` (no colon is present separating the principal type from the principal name)",
			b.Principal)
	}
	return nil
}

// String shows the ACL as Apache's log does.
func (b *Binding) String() string {
	return "StandardAcl(resourceType=" + b.ResourceType.String() + ", resourceName=" + b.ResourceName +
		", patternType=" + b.PatternType.String() + ", principal=" + b.Principal + ", host=" + b.Host +
		", operation=" + b.Operation.String() + ", permissionType=" + b.Permission.String() + ")"
}

// Compare orders ACLs by pattern and then by principal, which is easy to read.
func (b *Binding) Compare(c *Binding) int {
	return cmp.Or(cmp.Compare(b.ResourceType, c.ResourceType), cmp.Compare(b.ResourceName, c.ResourceName),
		cmp.Compare(b.PatternType, c.PatternType), cmp.Compare(b.Principal, c.Principal), cmp.Compare(b.Permission, c.Permission),
		cmp.Compare(b.Operation, c.Operation), cmp.Compare(b.Host, c.Host))
}

// HostText formats an address as Apache Kafka does in its logs: an IPv6 address has all eight groups, without leading zeros. In Apache
// Kafka, an ACL matches an address only if the ACL spells the address in this form.
func HostText(host netip.Addr) string {
	host = host.Unmap()
	if !host.Is6() {
		return host.String()
	}
	const digits = "0123456789abcdef"
	b := make([]byte, 0, 48)
	raw := host.As16()
	for i := 0; i < 16; i += 2 {
		if i > 0 {
			b = append(b, ':')
		}
		n, begun := uint16(raw[i])<<8|uint16(raw[i+1]), false
		for shift := 12; shift >= 0; shift -= 4 {
			d := n >> shift & 15
			if begun = begun || d != 0 || shift == 0; begun {
				b = append(b, digits[d])
			}
		}
	}
	if zone := host.Zone(); zone != "" {
		b = append(append(b, '%'), zone...)
	}
	return string(b)
}
