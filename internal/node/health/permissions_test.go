package health

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
)

// emptyStore has the metadata of a cluster without brokers and topics.
type emptyStore struct{ metadata.Store }

func (emptyStore) Image() *metadata.Image { return metadata.EmptyImage() }

// A notice shows the offsets and settings of what it names, so a caller needs both permissions on each of those names.
func TestNoticeIsListedOnlyWithPermissionsOnItsNames(t *testing.T) {
	notice := incident.Incident{Kind: incident.KindStuck, Key: "billing", Subject: incident.Subject{Group: "billing", Topic: "orders"},
		Names: []acl.Resource{acl.Group("billing"), acl.Topic("orders")}}
	w := New(Sources{IsControllerOnly: true, Store: emptyStore{}, RefreshSettings: func(context.Context) {}})
	w.checked.Store(&map[incident.ID]entry{notice.ID(): {Incident: notice, seen: time.Now(), isObserved: true}})
	for lacking, isShown := range map[adminapi.Permission]bool{
		{}: true,
		{Operation: acl.Describe, Resource: acl.GroupResource}:        false,
		{Operation: acl.Describe, Resource: acl.TopicResource}:        false,
		{Operation: acl.DescribeConfigs, Resource: acl.GroupResource}: false,
		{Operation: acl.DescribeConfigs, Resource: acl.TopicResource}: false,
	} {
		may := func(op acl.Operation, r acl.Resource) bool {
			return op != lacking.Operation || r.Type != lacking.Resource
		}
		all, err := w.list(t.Context(), may, adminapi.None{})
		if err != nil || incident.Contains(all, notice.Kind, notice.Key) != isShown {
			t.Errorf("the incidents without %v: %v, %v", lacking, all, err)
		}
		ofGroup, err := w.listNotices(t.Context(), may, incident.Subject{Group: "billing"})
		if err != nil || incident.Contains(ofGroup, notice.Kind, notice.Key) != isShown {
			t.Errorf("the notices of the group without %v: %v, %v", lacking, ofGroup, err)
		}
	}
}
