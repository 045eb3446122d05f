package controller

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/barnabas-broker/barnabas/metadata"
)

// maxEncryptedNames bounds the [metadata.EncryptedNamesResource]. The oldest names go first.
const maxEncryptedNames = 1000

// noteEncryptedNames returns the records that update the [metadata.EncryptedNamesResource] for topics that are being deleted.
func (c *Controller) noteEncryptedNames(m *metadata.Image, deleted []*metadata.Topic) (records []metadata.Record) {
	resource := metadata.ConfigResource{Type: metadata.EncryptedNamesResource}
	before := m.Config(resource.Type, resource.Name)
	names := maps.Collect(maps.All(before))
	for _, t := range deleted {
		delete(names, t.Name)
		if t.IsEncrypted() {
			names[t.Name] = strconv.FormatInt(c.opts.Now().UnixMilli(), 10)
		}
	}
	if maps.Equal(names, before) {
		return nil
	}
	// The times have the same number of digits, so their texts have the right order.
	oldestFirst := slices.SortedFunc(maps.Keys(names), func(a, b string) int { return cmp.Or(cmp.Compare(names[a], names[b]), cmp.Compare(a, b)) })
	for i, name := range oldestFirst {
		value := names[name]
		if i < len(oldestFirst)-maxEncryptedNames {
			delete(names, name)
		} else if value != before[name] {
			records = append(records, &metadata.ConfigRecord{Resource: resource, Name: name, Value: &value})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if _, stays := names[name]; !stays {
			records = append(records, &metadata.ConfigRecord{Resource: resource, Name: name})
		}
	}
	return records
}
