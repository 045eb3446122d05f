package acl

import "github.com/barnabas-broker/barnabas/protocol"

// ResourceType is the kind of a resource, with Kafka's codes.
type ResourceType int8

// The resource types.
const (
	UnknownResource         ResourceType = 0
	AnyResource             ResourceType = 1 // in filters
	TopicResource           ResourceType = 2
	GroupResource           ResourceType = 3
	ClusterResource         ResourceType = 4
	TransactionalIDResource ResourceType = 5
	DelegationTokenResource ResourceType = 6
	UserResource            ResourceType = 7

	resourceTypeCount = 8
)

// Denied is the error code that a denied request for a resource of this type carries.
func (t ResourceType) Denied() protocol.ErrorCode {
	switch t {
	case TopicResource:
		return protocol.ErrTopicAuthorizationFailed
	case GroupResource:
		return protocol.ErrGroupAuthorizationFailed
	case TransactionalIDResource:
		return protocol.ErrTransactionalIDAuthorizationFailed
	case DelegationTokenResource, UserResource:
		return protocol.ErrDelegationTokenAuthorizationFailed
	default:
		return protocol.ErrClusterAuthorizationFailed
	}
}

// Operations returns the operations that apply to the resource type. They are the ones that an authorized-operations field
// reports in Kafka 4.x.
func (t ResourceType) Operations() []Operation {
	switch t {
	case TopicResource:
		return []Operation{Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs}
	case GroupResource:
		return []Operation{Read, Delete, Describe, DescribeConfigs, AlterConfigs}
	case ClusterResource:
		return []Operation{Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite}
	case TransactionalIDResource:
		return []Operation{Write, Describe, TwoPhaseCommit}
	case DelegationTokenResource:
		return []Operation{Describe}
	case UserResource:
		return []Operation{CreateTokens, DescribeTokens}
	default:
		return nil
	}
}

// PatternType says how the name in an ACL is matched against the names of resources.
type PatternType int8

// The pattern types. AnyPattern and MatchPattern occur only in filters.
const (
	UnknownPattern PatternType = 0
	AnyPattern     PatternType = 1 // literal or prefixed
	MatchPattern   PatternType = 2 // every pattern that covers the name
	Literal        PatternType = 3 // exactly this name; the literal name * covers every name
	Prefixed       PatternType = 4 // names with this prefix; * has no special meaning
)

// Operation is what a client wants to do to a resource, with Kafka's codes.
type Operation int8

// The operations.
const (
	UnknownOperation Operation = 0
	AnyOperation     Operation = 1 // in filters
	All              Operation = 2 // in ACLs: every operation
	Read             Operation = 3
	Write            Operation = 4
	Create           Operation = 5
	Delete           Operation = 6
	Alter            Operation = 7
	Describe         Operation = 8
	ClusterAction    Operation = 9
	DescribeConfigs  Operation = 10
	AlterConfigs     Operation = 11
	IdempotentWrite  Operation = 12
	CreateTokens     Operation = 13
	DescribeTokens   Operation = 14
	TwoPhaseCommit   Operation = 15

	operationCount = 16
)

// impliedOperations returns the bit set of the operations that an ALLOW of op also allows. A DENY implies nothing.
func (op Operation) impliedOperations() uint32 {
	switch op {
	case Read, Write, Delete, Alter:
		return 1 << Describe
	case AlterConfigs:
		return 1 << DescribeConfigs
	default:
		return 0
	}
}

// namedOperations returns the bit set of the operations that an ACL for op names: op itself, or every operation for All.
func (op Operation) namedOperations() uint32 {
	switch {
	case op == All:
		return 1<<32 - 1
	case op < 0 || op >= operationCount:
		return 0
	default:
		return 1 << op
	}
}

// Permission says whether an ACL allows or denies, with Kafka's codes.
type Permission int8

// The permissions.
const (
	UnknownPermission Permission = 0
	AnyPermission     Permission = 1 // in filters
	Deny              Permission = 2
	Allow             Permission = 3
)

// ClusterName is the only name a cluster resource has.
const ClusterName = "kafka-cluster"

// Wildcard is *. As a literal resource name it matches every name, and as a host it matches every host.
const Wildcard = "*"

// WildcardPrincipal is the principal of an ACL that applies to every principal.
const WildcardPrincipal = "User:*"

// Resource is one literal resource that a request touches.
type Resource struct {
	Type ResourceType
	Name string
}

// Topic names a topic.
func Topic(name string) Resource { return Resource{TopicResource, name} }

// Group names a group.
func Group(id string) Resource { return Resource{GroupResource, id} }

// Cluster is the cluster itself.
func Cluster() Resource { return Resource{ClusterResource, ClusterName} }

// TransactionalID names a transactional id.
func TransactionalID(id string) Resource { return Resource{TransactionalIDResource, id} }

// DelegationToken names a delegation token.
func DelegationToken(id string) Resource { return Resource{DelegationTokenResource, id} }

// User names a user by its principal, e.g. User:alice.
func User(principal string) Resource { return Resource{UserResource, principal} }
