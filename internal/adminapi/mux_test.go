package adminapi

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// client has all permissions or none. It sends its requests to a mux, and keeps what is audited.
type client struct {
	mux      Mux
	allowed  bool
	audited  []Change
	requests int
	largest  int // bytes of the largest response

	isWaiting bool
}

func (c *client) Authorize(acl.Operation, acl.Resource) bool  { return c.allowed }
func (c *client) MayQuietly(acl.Operation, acl.Resource) bool { return c.allowed }
func (c *client) IsConsole() bool                             { return false }

func (c *client) Wait(wait func()) {
	c.isWaiting = true
	wait()
	c.isWaiting = false
}

func (c *client) Audit(changes []Change, act func() error) error {
	c.audited = append(c.audited, changes...)
	return act()
}

func (c *client) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	c.requests++
	resp, err := c.mux.Serve(ctx, c, req.(*protocol.AdminRequest))
	if rejection, ok := errors.AsType[*protocol.Error](err); ok {
		return &protocol.AdminResponse{ErrorCode: int16(rejection.Code), ErrorMessage: &rejection.Message}, nil
	}
	c.largest = max(c.largest, len(resp.Body))
	return resp, err
}

func TestEachRowHasUniqueNameAndRequiresPermission(t *testing.T) {
	names := map[string]bool{}
	for _, m := range Methods() {
		if names[m.Name] || m.Doc == "" {
			t.Errorf("%s is in the table twice, or has no description", m.Name)
		}
		names[m.Name] = true
		if m.In.Implements(reflect.TypeFor[topicNamer]()) != (m.OnTopics != 0) {
			t.Errorf("%s: its request and its permissions disagree on whether it names topics", m.Name)
		}
		if m.In.Implements(reflect.TypeFor[groupNamer]()) != (m.OnGroup != 0) {
			t.Errorf("%s: its request and its permissions disagree on whether it names a group", m.Name)
		}
		if m.MaxBytes != 0 && len(m.OnCluster) == 0 {
			t.Errorf("%s decodes a large request of a caller without permissions", m.Name)
		}
	}
	if err := new(Info).authorizeOnCluster(&client{allowed: true}); err == nil {
		t.Error("a method that asks for no permission is allowed")
	}
}

// An application needs no permission on the cluster for some methods. Their work must count against its quota.
func TestOnlyWaitsAreNotCharged(t *testing.T) {
	for _, m := range Methods() {
		if len(m.OnCluster) == 0 && !m.IsCharged {
			t.Errorf("%s needs no permission on the cluster, and is not charged", m.Name)
		}
	}
	c := &client{allowed: true}
	expect := func(what string, isWaiting bool) {
		if c.isWaiting != isWaiting {
			t.Errorf("%s counts as a wait: %v", what, c.isWaiting)
		}
	}
	Handle(&c.mux, UsersOfTopics, func(ctx context.Context, _ Filter, _ Topics) (map[string]TopicUsers, error) {
		expect("a charged method", false)
		Wait(ctx, func() { expect("its step that waits", true) })
		return nil, nil
	})
	Handle(&c.mux, RotateTopicKey, func(context.Context, Filter, TopicKeyRotation) (None, error) {
		expect("a change", true)
		return None{}, nil
	})
	_, usersErr := UsersOfTopics.Call(t.Context(), c, Topics{Names: []string{"t"}})
	_, rotationErr := RotateTopicKey.Call(t.Context(), c, TopicKeyRotation{Topic: "t"})
	if err := errors.Join(usersErr, rotationErr); err != nil {
		t.Error(err)
	}
}

func TestRejectedRequestReachesNoHandler(t *testing.T) {
	c := new(client)
	Handle(&c.mux, RotateTopicKey, func(context.Context, Filter, TopicKeyRotation) (None, error) {
		t.Error("the handler has run")
		return None{}, nil
	})
	for _, tt := range []struct {
		name, cursor, body string
		allowed            bool
		want               protocol.ErrorCode
	}{
		{"no permissions", "", `{"topic":"t"}`, false, protocol.ErrClusterAuthorizationFailed},
		{"no permissions and no JSON", "", `{`, false, protocol.ErrClusterAuthorizationFailed},
		{"no topic", "", `{}`, true, protocol.ErrInvalidRequest},
		{"an unknown field", "", `{"topic":"t","dryRun":true}`, true, protocol.ErrInvalidRequest},
		{"two documents", "", `{"topic":"t"}{"validateOnly":true}`, true, protocol.ErrInvalidRequest},
		{"a cursor", "t", `{"topic":"t"}`, true, protocol.ErrInvalidRequest},
		{"too long", "", `{"topic":"t"}` + strings.Repeat(" ", MaxRequestBytes), true, protocol.ErrInvalidRequest},
	} {
		c.allowed = tt.allowed
		req := &protocol.AdminRequest{Method: RotateTopicKey.Name, Cursor: []byte(tt.cursor), Body: []byte(tt.body)}
		if _, err := c.mux.Serve(t.Context(), c, req); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
		}
	}
	if _, err := KeyStatus.Call(t.Context(), c, None{}); err != ErrNotSupported {
		t.Errorf("a method without a handler: %v", err)
	}
}

func TestHandlerCanCheckOnlyThePermissionsOfItsRow(t *testing.T) {
	c := &client{allowed: true}
	HandlePaged(&c.mux, Incidents, func(_ context.Context, may Filter, _ None) ([]incident.Incident, error) {
		if !may(acl.DescribeConfigs, acl.Topic("t")) || may(acl.Read, acl.Topic("t")) {
			t.Error("the filter does not follow the row")
		}
		return nil, nil
	})
	if open, err := Incidents.All(t.Context(), c, None{}); len(open) > 0 || err != nil {
		t.Error(open, err)
	}
}

func TestLargeMirrorComesInPages(t *testing.T) {
	want := mirrorapi.Report{Mirror: metadata.Mirror{Name: "m"}, Skipped: map[string]string{"s": "why"}, Notes: []string{"z", "a"}}
	for i := range 5000 {
		name := fmt.Sprintf("%0249d", i)
		want.TopicStates = append(want.TopicStates, mirrorapi.Topic{Name: name, Led: []mirrorapi.Partition{{End: int64(i)}}})
		want.GroupStates = append(want.GroupStates, mirrorapi.Group{Name: name})
	}
	other := mirrorapi.Report{Mirror: metadata.Mirror{Name: "m2"}, Skipped: map[string]string{}}
	c := &client{allowed: true}
	HandlePaged(&c.mux, MirrorStatus, func(context.Context, Filter, None) ([]mirrorapi.Part, error) {
		return mirrorapi.Split(other, want), nil
	})
	parts, err := MirrorStatus.All(t.Context(), c, None{})
	if err != nil || !reflect.DeepEqual(mirrorapi.Join(parts), []mirrorapi.Report{want, other}) {
		t.Errorf("the reports have changed on their way: %d parts, %v", len(parts), err)
	}
	if c.requests < 4 || c.largest > PageBytes+1000 {
		t.Errorf("%d pages, the largest has %d bytes", c.requests, c.largest)
	}
}

func TestItemsWithEqualKeysStayOnOnePage(t *testing.T) {
	long := strings.Repeat("x", PageBytes)
	want := []facts.Password{{Mechanism: long}, {User: "a", Mechanism: long}, {User: "a", Mechanism: "second"}, {User: "b"}}
	c := &client{allowed: true}
	HandlePaged(&c.mux, Passwords, func(context.Context, Filter, None) ([]facts.Password, error) { return want, nil })
	if got, err := Passwords.All(t.Context(), c, None{}); err != nil || !slices.Equal(got, want) || c.requests != 2 {
		t.Errorf("%d items in %d pages, %v", len(got), c.requests, err)
	}
}

func TestLoginOfAMirrorReachesOnlyItsHandler(t *testing.T) {
	const secret = "top-secret"
	c := &client{allowed: true}
	Handle(&c.mux, PutMirror, func(_ context.Context, _ Filter, d mirrorapi.Definition) (None, error) {
		if d.Login["ssl.key.password"] != secret {
			t.Error("the handler does not get the login")
		}
		return None{}, nil
	})
	login := map[string]string{"ssl.key.password": secret}
	if _, err := PutMirror.Call(t.Context(), c, mirrorapi.Definition{Mirror: metadata.Mirror{Name: "m", Client: login}, Login: login}); err != nil {
		t.Fatal(err)
	}
	_, err := c.mux.Serve(t.Context(), c, &protocol.AdminRequest{Method: PutMirror.Name, Body: []byte(`{"` + secret + `":1}`)})
	if shown := fmt.Sprint(c.audited, err); strings.Contains(shown, secret) || !strings.Contains(shown, "ssl.key.password") {
		t.Errorf("the audit log and the error have %s", shown)
	}
}
