package controller

import (
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// listSchema takes every key for a list, and every value for valid.
type listSchema struct{}

func (listSchema) IsList(metadata.ResourceType, string) bool                 { return true }
func (listSchema) DefaultValue(metadata.ResourceType, string) (string, bool) { return "", false }

func (listSchema) Validate(_ metadata.ConfigResource, _, _ map[string]string) error { return nil }

func TestLongSettingIsRejectedAndCanBeDeleted(t *testing.T) {
	group := metadata.ConfigResource{Type: metadata.GroupResource, Name: "g"}
	fits := strings.Repeat("a", protocol.MaxStringBytes)
	draft := metadata.NewDraft(metadata.EmptyImage())
	err := errors.Join(draft.Apply(&metadata.ConfigRecord{Resource: group, Name: "full", Value: &fits}),
		draft.Apply(&metadata.ConfigRecord{Resource: group, Name: "old", Value: new(fits + fits)}))
	if err != nil {
		t.Fatal(err)
	}
	image, _ := draft.Finish(1)
	for _, tt := range []struct {
		change metadata.ConfigChange
		want   error
	}{
		{metadata.ConfigChange{Name: "new", Value: &fits}, nil},
		{metadata.ConfigChange{Name: "new", Value: new(fits + "a")}, protocol.ErrInvalidConfig},
		{metadata.ConfigChange{Name: "full", Op: metadata.ConfigAppend, Value: new("b")}, protocol.ErrInvalidConfig},
		{metadata.ConfigChange{Name: "old", Op: metadata.ConfigDelete}, nil},
	} {
		alteration := metadata.ConfigAlteration{Resource: group, Changes: []metadata.ConfigChange{tt.change}}
		records, results := New(Options{Schema: listSchema{}}).IncrementalAlterConfigs(image,
			metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{alteration}})
		if !errors.Is(results[0].Err, tt.want) || (len(records) == 1) != (tt.want == nil) {
			t.Errorf("operation %d on %s: %d records and %v, want %v", tt.change.Op, tt.change.Name, len(records), results[0].Err, tt.want)
		}
	}
}

func TestLongNamesAreNotStored(t *testing.T) {
	c, image, long := New(Options{}), metadata.EmptyImage(), strings.Repeat("a", protocol.MaxStringBytes+1)
	_, acls := c.CreateACLs(image,
		[]metadata.ACL{{ResourceType: 2, ResourceName: "t", PatternType: 3, Principal: "User:" + long, Host: "*", Operation: 3, Permission: 3}})
	_, users := c.AlterUserScramCredentials(image, nil, []metadata.ScramUpsertion{{User: long, Mechanism: metadata.ScramSHA256,
		Iterations: 4096, Salt: make([]byte, 16), SaltedPassword: make([]byte, 32)}})
	_, quotas := c.AlterClientQuotas(image, []metadata.QuotaAlteration{{Entity: []metadata.QuotaComponent{{Type: "user", Name: &long}},
		Changes: []metadata.QuotaChange{{Key: "producer_byte_rate", Value: 1}}}}, false)
	for what, err := range map[string]error{"ACL": acls[0], "user": users[0].Err, "quota": quotas[0].Err} {
		if !errors.Is(err, protocol.ErrInvalidRequest) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
