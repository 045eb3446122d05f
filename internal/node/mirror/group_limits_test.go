package mirror

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// imageOfGroups returns an image with one record for each of so many groups.
func imageOfGroups(t *testing.T, groups int, recordOf func(group string) metadata.Record) *metadata.Image {
	draft := metadata.NewDraft(metadata.EmptyImage())
	for i := range groups {
		if err := draft.Apply(recordOf(strconv.Itoa(i))); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	return image
}

// settingsStore notes the resources whose settings are changed. Its image stays as it is.
type settingsStore struct {
	metadata.Store
	image   *metadata.Image
	altered []string
}

func (s *settingsStore) Image() *metadata.Image { return s.image }

func (s *settingsStore) IncrementalAlterConfigs(_ context.Context, c metadata.IncrementalAlterConfigs) ([]metadata.ConfigResult, error) {
	for _, a := range c.Alterations {
		if !c.ValidateOnly {
			s.altered = append(s.altered, a.Resource.Name)
		}
	}
	return make([]metadata.ConfigResult, len(c.Alterations)), nil
}

func TestSettingsAreCopiedTo10000GroupsWithNamesOf255Bytes(t *testing.T) {
	const key = "share.isolation.level"
	store := &settingsStore{image: imageOfGroups(t, 9998, func(group string) metadata.Record {
		resource := metadata.ConfigResource{Type: metadata.GroupResource, Name: group}
		return &metadata.ConfigRecord{Resource: resource, Name: key, Value: new("read_uncommitted")}
	})}
	longest := strings.Repeat("g", 255)
	var groups []*readGroup
	for _, name := range []string{longest + "g", longest, "last", "one too many", "0"} {
		groups = append(groups, &readGroup{Group: mirrorapi.Group{Name: name, CopiedMs: 1}, offsets: make([]sourceOffset, 1),
			settings: map[string]string{key: "read_committed"}})
	}
	l := &link{Service: &Service{Options: Options{Metadata: store, Audit: func() *audit.Log { return nil }}}}
	if err := l.copyGroupSettings(t.Context(), groups); err != nil || !slices.Equal(store.altered, []string{longest, "last", "0"}) {
		t.Errorf("settings are copied to %q, error %v", store.altered, err)
	}
	for _, g := range groups {
		if (g.Problem == "") != slices.Contains(store.altered, g.Name) {
			t.Errorf("group %q has the problem %q", g.Name, g.Problem)
		}
	}
}

func TestACLsAreKeptFor1000AbsentGroupsAndNamesOf255Bytes(t *testing.T) {
	m := &metadata.Mirror{Groups: []string{"*"}}
	wildcard := []kmsg.DescribeACLsResponseResource{{
		ResourceType: kmsg.ACLResourceTypeGroup, ResourceName: "*", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		ACLs: []kmsg.DescribeACLsResponseResourceACL{
			{Principal: "User:app", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}},
	}}
	for _, absent := range []int{999, 1000, 1001} {
		image := imageOfGroups(t, absent, func(group string) metadata.Record {
			return &metadata.ACLRecord{ACL: metadata.ACL{ID: protocol.NewUUID(), ResourceType: acl.GroupResource, ResourceName: group,
				PatternType: acl.Literal, Principal: "User:app", Host: "*", Operation: acl.Read, Permission: acl.Allow}}
		})
		if kept := len(groupsWithACLs(m, image, wildcard, nil, new(principalMap))); kept != min(absent, 1000) {
			t.Errorf("%d of %d absent groups keep their ACLs", kept, absent)
		}
	}
	longest := strings.Repeat("g", 255)
	listed := map[string]sourceGroup{longest: {}, longest + "g": {}}
	if got := groupsWithACLs(m, metadata.EmptyImage(), wildcard, listed, new(principalMap)); !slices.Equal(got, []string{longest}) {
		t.Errorf("these groups get ACLs: %q", got)
	}
}
