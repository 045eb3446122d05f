package controller

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

func TestTenantDisplacesOnlyItsOwnDeletedTopics(t *testing.T) {
	var deleted []*metadata.DeletedTopic
	for _, name := range []string{"a1", "b1", "b2", "b3", "b4"} {
		deleted = append(deleted, &metadata.DeletedTopic{Topic: &metadata.Topic{Name: name}})
	}
	for count, want := range map[int64][]string{2: {"b1", "b2"}, 4: {"b1", "b2", "b3", "a1"}} {
		var got []string
		for _, d := range chooseEvictions(deleted, count*deleted[0].Bytes(), func(topic string) string { return topic[:1] }) {
			got = append(got, d.Topic.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("room for %d topics: %q go, want %q", count, got, want)
		}
	}
}
