package acl

import (
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// enumNames lists the names of an enumeration, indexed by value. Kafka has two spellings: TOPIC in the Java client and in its
// log, and Topic in its tools and in ZooKeeper.
type enumNames []string

var (
	resourceTypeNames = enumNames{"Unknown", "Any", "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User"}
	patternTypeNames  = enumNames{"Unknown", "Any", "Match", "Literal", "Prefixed"}
	permissionNames   = enumNames{"Unknown", "Any", "Deny", "Allow"}
	operationNames    = enumNames{"Unknown", "Any", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction",
		"DescribeConfigs", "AlterConfigs", "IdempotentWrite", "CreateTokens", "DescribeTokens", "TwoPhaseCommit"}
)

func (n enumNames) name(i int8) string {
	if i < 0 || int(i) >= len(n) {
		return n[0]
	}
	return n[i]
}

// parse returns the value whose name is text, or 0 if there is none. It ignores upper and lower case, underscores and hyphens.
func (n enumNames) parse(text string) int8 {
	text = strings.NewReplacer("_", "", "-", "").Replace(text)
	for i, name := range n {
		if strings.EqualFold(name, text) {
			return int8(i)
		}
	}
	return 0
}

// upperSnakeCase is the spelling with underscores: TRANSACTIONAL_ID.
func upperSnakeCase(name string) string {
	var b strings.Builder
	for i, c := range name {
		if i > 0 && c >= 'A' && c <= 'Z' {
			b.WriteByte('_')
		}
		b.WriteRune(c)
	}
	return strings.ToUpper(b.String())
}

// Name is the spelling of Kafka's tools: TransactionalId.
func (t ResourceType) Name() string { return resourceTypeNames.name(int8(t)) }

// String is the spelling of Kafka's code: TRANSACTIONAL_ID.
func (t ResourceType) String() string { return upperSnakeCase(t.Name()) }

// ParseResourceType finds a resource type by its name, in any case and spelling;
// UnknownResource if there is none.
func ParseResourceType(name string) ResourceType {
	return ResourceType(resourceTypeNames.parse(name))
}

// Name is the spelling of Kafka's tools: Prefixed.
func (t PatternType) Name() string { return patternTypeNames.name(int8(t)) }

// String is the spelling of Kafka's code: PREFIXED.
func (t PatternType) String() string { return upperSnakeCase(t.Name()) }

// ParsePatternType finds a pattern type by its name; UnknownPattern if there is none.
func ParsePatternType(name string) PatternType { return PatternType(patternTypeNames.parse(name)) }

// Name is the spelling of Kafka's tools: DescribeConfigs.
func (op Operation) Name() string { return operationNames.name(int8(op)) }

// String is the spelling of Kafka's code: DESCRIBE_CONFIGS.
func (op Operation) String() string { return upperSnakeCase(op.Name()) }

// ParseOperation finds an operation by its name, in any case and spelling;
// UnknownOperation if there is none.
func ParseOperation(name string) Operation { return Operation(operationNames.parse(name)) }

// Name is the spelling of Kafka's tools: Allow.
func (p Permission) Name() string { return permissionNames.name(int8(p)) }

// String is the spelling of Kafka's code: ALLOW.
func (p Permission) String() string { return upperSnakeCase(p.Name()) }

// ParsePermission finds a permission by its name; UnknownPermission if there is none.
func ParsePermission(name string) Permission { return Permission(permissionNames.parse(name)) }

// String shows the resource as Kafka's authorizer log does: Topic:LITERAL:orders.
func (r Resource) String() string { return r.Type.Name() + ":" + Literal.String() + ":" + r.Name }

// parsePrincipal splits Type:name at the first colon.
func parsePrincipal(text string) (auth.Principal, bool) {
	if !strings.Contains(text, ":") {
		// The empty type ensures that this never matches, because every connection's principal has a type.
		return auth.Principal{Name: text}, false
	}
	return auth.ParsePrincipal(text), true
}
