package adminapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Caller is the client behind a request.
type Caller interface {
	// Authorize reports whether the client may do op to a resource. It logs and audits a denial.
	Authorize(op acl.Operation, resource acl.Resource) bool
	// MayQuietly is Authorize without a record.
	MayQuietly(op acl.Operation, resource acl.Resource) bool
	// IsConsole reports whether a broker has opened the connection for a user of its HTTP listeners.
	IsConsole() bool
	// Audit calls act, and records the changes with its outcome. It does not call act if it must record them first and cannot.
	Audit(changes []Change, act func() error) error
	// Wait calls wait, which blocks for the store, other brokers or a service. That time does not count against the client's quota.
	Wait(wait func())
}

// callerKey is the key under which the context of a handler has its [Caller].
type callerKey struct{}

// Wait lets the handler of a method with Info.IsCharged wait for one step; see [Caller]. ctx must be the handler's context, and
// the goroutine must be the handler's.
func Wait(ctx context.Context, wait func()) { ctx.Value(callerKey{}).(Caller).Wait(wait) }

// Filter reports whether the caller has one of the permissions of Info.Filters.
type Filter func(acl.Operation, acl.Resource) bool

// Handler executes a request that the [Mux] has authorized and decoded. Only the code and the message of a
// [*protocol.Error] reach the client.
type Handler[In, Out any] func(ctx context.Context, may Filter, in In) (Out, error)

// Mux authorizes and audits requests, and passes them to the handlers of their methods. The zero value has no handlers. All
// are registered before the first request; Serve is then safe for concurrent use.
type Mux struct{ routes map[string]route }

type route func(context.Context, Caller, *protocol.AdminRequest) (*protocol.AdminResponse, error)

// errUnknownMethod has a code that no handler returns, so that a client can distinguish it from their errors.
var errUnknownMethod = protocol.Errorf(protocol.ErrUnsupportedEndpointType, "This broker does not have the method.")

// Serve handles a request. If it rejects the request, the error has a code.
func (x *Mux) Serve(ctx context.Context, caller Caller, req *protocol.AdminRequest) (*protocol.AdminResponse, error) {
	serve := x.routes[req.Method]
	if serve == nil {
		return nil, errUnknownMethod
	}
	return serve(ctx, caller, req)
}

func (x *Mux) add(m *Info, serve route) {
	if !slices.Contains(Methods(), m) || x.routes[m.Name] != nil {
		panic("the method " + m.Name + " is not in the table, or has two handlers")
	}
	if x.routes == nil {
		x.routes = map[string]route{}
	}
	x.routes[m.Name] = serve
}

// Handle registers the handler of a method.
func Handle[In, Out any](x *Mux, m Method[In, Out], handler Handler[In, Out]) {
	x.add(m.Info, func(ctx context.Context, caller Caller, req *protocol.AdminRequest) (*protocol.AdminResponse, error) {
		out, err := run(ctx, caller, req, m.Info, m.audit, handler)
		if err != nil {
			return nil, err
		}
		body, err := json.Marshal(out)
		return &protocol.AdminResponse{Body: body}, err
	})
}

// HandlePaged registers the handler of a paged method. The handler returns all items, in any order.
func HandlePaged[In, Item any](x *Mux, p Paged[In, Item], handler Handler[In, []Item]) {
	x.add(p.Info(), func(ctx context.Context, caller Caller, req *protocol.AdminRequest) (*protocol.AdminResponse, error) {
		items, err := run(ctx, caller, req, p.Info(), p.method.audit, handler)
		if err != nil {
			return nil, err
		}
		return pageOf(items, p.key, string(req.Cursor))
	})
}

// run is the one way to a handler. The permissions on the cluster are checked before a byte of the JSON is read.
func run[In, Out any](ctx context.Context, caller Caller, req *protocol.AdminRequest, m *Info, audit func(In) []Change,
	handler Handler[In, Out]) (out Out, err error) {
	if err := m.authorizeOnCluster(caller); err != nil {
		return out, err
	}
	var in In
	if err := m.decode(req, &in); err != nil {
		return out, err
	}
	if err := m.authorizeOnTopics(caller, in); err != nil {
		return out, err
	}
	if m.OnGroup != 0 && !caller.Authorize(m.OnGroup, acl.Group(any(in).(groupNamer).namedGroup())) {
		return out, protocol.Errorf(protocol.ErrGroupAuthorizationFailed, "this user lacks %s on the group", m.OnGroup.Name())
	}
	may := func(op acl.Operation, resource acl.Resource) bool {
		return slices.Contains(m.Filters, Permission{op, resource.Type}) && caller.MayQuietly(op, resource)
	}
	handle := func() error {
		call := func() { out, err = handler(context.WithValue(ctx, callerKey{}, caller), may, in) }
		if m.IsCharged {
			call()
		} else {
			caller.Wait(call)
		}
		return err
	}
	if audit == nil {
		err = handle()
		return out, err
	}
	changes := audit(in)
	for i := range changes {
		changes[i].What = strings.TrimSpace(m.Name + " " + changes[i].What)
	}
	err = caller.Audit(changes, handle)
	return out, err
}

func (m *Info) authorizeOnCluster(caller Caller) error {
	asksForNothing := len(m.OnCluster) == 0 && m.OnTopics == 0 && m.OnGroup == 0 && !m.ConsoleOnly
	if asksForNothing || (m.ConsoleOnly && !caller.IsConsole()) {
		return protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "only the console may call %s", m.Name)
	}
	for _, op := range m.OnCluster {
		if !caller.Authorize(op, acl.Cluster()) {
			return protocol.Errorf(protocol.ErrClusterAuthorizationFailed, "this user lacks %s on the cluster", op.Name())
		}
	}
	return nil
}

func (m *Info) authorizeOnTopics(caller Caller, in any) error {
	if m.OnTopics == 0 {
		return nil
	}
	topics := in.(topicNamer).namedTopics()
	hasValidCount := len(topics) > 0 && len(topics) <= MaxTopics
	if !hasValidCount || slices.Contains(topics, "") {
		return protocol.Errorf(protocol.ErrInvalidRequest, "%s needs the names of 1 to %d topics", m.Name, MaxTopics)
	}
	for _, topic := range topics {
		if !caller.Authorize(m.OnTopics, acl.Topic(topic)) {
			return protocol.Errorf(protocol.ErrTopicAuthorizationFailed, "this user lacks %s on the topic", m.OnTopics.Name())
		}
	}
	return nil
}

// decode rejects a field that it does not know, because the field may change what is asked for. Its error does not quote
// the body, which can hold secrets.
func (m *Info) decode(req *protocol.AdminRequest, in any) error {
	if most := cmp.Or(m.MaxBytes, MaxRequestBytes); len(req.Body) > most {
		return protocol.Errorf(protocol.ErrInvalidRequest, "a request of %s may have at most %d bytes", m.Name, most)
	}
	if len(req.Cursor) > 0 && !m.Paged {
		return protocol.Errorf(protocol.ErrInvalidRequest, "%s has no pages", m.Name)
	}
	decoder := json.NewDecoder(bytes.NewReader(req.Body))
	decoder.DisallowUnknownFields()
	if !json.Valid(req.Body) || decoder.Decode(in) != nil {
		return protocol.Errorf(protocol.ErrInvalidRequest, "the body is not a request of %s that this broker knows", m.Name)
	}
	return nil
}

// pageOf returns the first items whose keys come after the cursor. Items with equal keys stay on one page.
func pageOf[Item any](items []Item, keyOf func(Item) string, cursor string) (*protocol.AdminResponse, error) {
	type keyed struct {
		key   string
		index int
	}
	var left []keyed
	for i, item := range items {
		if key := keyOf(item); cursor == "" || key > cursor {
			left = append(left, keyed{key, i})
		}
	}
	slices.SortStableFunc(left, func(a, b keyed) int { return strings.Compare(a.key, b.key) })

	page := &protocol.AdminResponse{Body: []byte{'['}}
	for i, k := range left {
		encoded, err := json.Marshal(items[k.index])
		if err != nil {
			return nil, err
		}
		page.Body = append(page.Body, encoded...)
		if i == len(left)-1 {
			break
		}
		mayEndHere := k.key != "" && k.key != left[i+1].key // an empty cursor stands for the end
		if mayEndHere && len(page.Body) >= PageBytes {
			page.NextCursor = []byte(k.key)
			break
		}
		page.Body = append(page.Body, ',')
	}
	page.Body = append(page.Body, ']')
	return page, nil
}
