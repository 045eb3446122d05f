package undelete

import (
	"context"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// constantStore has metadata that never changes.
type constantStore struct {
	metadata.Store
	image *metadata.Image
}

func (s constantStore) Image() *metadata.Image           { return s.image }
func (constantStore) Supports(metadata.Capability) error { return nil }
func (constantStore) CatchUp(context.Context) error      { return nil }

// A cluster with an object store keeps the name of a topic that cannot come back, so that a purge finds its objects.
func TestExpiredTopicIsListedOnlyWithDescribe(t *testing.T) {
	d := metadata.NewDraft(metadata.EmptyImage())
	for _, r := range []metadata.Record{&metadata.BucketOwnershipRecord{BucketOwnership: metadata.BucketOwnership{State: metadata.BucketClaimed}},
		&metadata.TopicRecord{Name: "open", ID: protocol.UUID{1}}, &metadata.RemoveTopicRecord{ID: protocol.UUID{1}},
		&metadata.TopicRecord{Name: "hidden", ID: protocol.UUID{2}}, &metadata.RemoveTopicRecord{ID: protocol.UUID{2}}} {
		if err := d.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := d.Finish(1)
	s := &Service{Store: constantStore{image: image}}
	may := func(op acl.Operation, r acl.Resource) bool { return op == acl.Describe && r == acl.Topic("open") }
	for _, names := range [][]string{nil, {"hidden", "open"}} {
		if got, err := s.listPurgeable(t.Context(), may, adminapi.DeletedTopicsQuestion{Names: names}); err != nil || len(got) != 1 || got[0].Name != "open" {
			t.Errorf("asked for %v: %+v, %v", names, got, err)
		}
	}
}
