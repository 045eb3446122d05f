package adminapi

import (
	"reflect"

	"github.com/barnabas-broker/barnabas/acl"
)

// Limits of a call.
const (
	// MaxRequestBytes bounds the JSON of a request, unless its method has a limit of its own.
	MaxRequestBytes = 256 << 10
	// MaxTopics is how many topics a request may name if its method needs a permission on each.
	MaxTopics = 500
	// PageBytes is the size at which a page ends. The item that reaches it is the last one of the page.
	PageBytes = 1 << 20
	// maxResponseBytes bounds the JSON that a client decodes.
	maxResponseBytes = 64 << 20
)

// Permission is an operation on a type of resource.
type Permission struct {
	Operation acl.Operation
	Resource  acl.ResourceType
}

// Info is a row of the table without its Go types. It never changes.
type Info struct {
	Name string
	Doc  string // what the method does, for the reference

	// A caller needs all that these four fields ask for. A method that asks for nothing is denied to all callers.
	OnCluster   []acl.Operation
	OnTopics    acl.Operation // on each topic that the request names; 0 for none
	OnGroup     acl.Operation // on the group that the request names; 0 for none
	ConsoleOnly bool          // the connection must be one that a broker has opened for a user of its HTTP listeners

	// Filters lists the permissions by which the handler leaves names out of its response. A check for any other permission is denied.
	Filters []Permission
	// MaxBytes replaces MaxRequestBytes if it is not 0. Only callers with the permissions of OnCluster get their JSON decoded.
	MaxBytes int
	// IsCharged means that the handler's time counts against the caller's request_percentage. Such a handler computes or reads the
	// disk, and calls [Wait] for any step that waits. Other handlers count as one wait, because they mostly ask the store or other
	// brokers. A method that needs no permission on the cluster must be charged, or an application could use it to evade its quota.
	IsCharged bool

	// These follow from the rest of the row.
	In, Out reflect.Type // of a paged method, Out is the type of an item
	Paged   bool
	Audited bool
}

// Change is what the audit log records of a request.
type Change struct{ Resource, What string }

// None is the request or the response of a method that has none.
type None struct{}

// Method is a method whose response comes in one piece.
type Method[In, Out any] struct {
	*Info
	// audit returns what a request asks for, without its secrets. It is nil if the method is not audited.
	audit func(In) []Change
}

// Paged is a method whose response is a list that grows with the cluster. The broker runs the handler once for each page, so
// the handler must have no effect that may not be repeated.
type Paged[In, Item any] struct {
	method Method[In, Item]
	// key orders the items. A page begins after the key of the last item of the page before.
	key func(Item) string
}

// topicNamer is the request of a method with Info.OnTopics.
type topicNamer interface{ namedTopics() []string }

// groupNamer is the request of a method with Info.OnGroup.
type groupNamer interface{ namedGroup() string }

func newMethod[In, Out any](info Info, audit func(In) []Change) Method[In, Out] {
	info.In, info.Out = reflect.TypeFor[In](), reflect.TypeFor[Out]()
	info.Audited = audit != nil
	return Method[In, Out]{&info, audit}
}

func newPaged[In, Item any](info Info, audit func(In) []Change, key func(Item) string) Paged[In, Item] {
	info.Paged = true
	return Paged[In, Item]{newMethod[In, Item](info, audit), key}
}

// Info returns the method's row.
func (p Paged[In, Item]) Info() *Info { return p.method.Info }
