package admin

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Valid requests see the order of quotas and of the parts of an entity, so scripts can come to rely on them.
func TestQuotasAreInTheOrderOfApache(t *testing.T) {
	want := []string{
		"client-id= consumer_byte_rate request_percentage producer_byte_rate",
		"client-id=a consumer_byte_rate controller_mutation_rate producer_byte_rate",
		"ip=10.0.0.1 connection_creation_rate",
		"user=a consumer_byte_rate producer_byte_rate",
		"client-id=a,user=a controller_mutation_rate request_percentage producer_byte_rate",
		"client-id=b,user= request_percentage producer_byte_rate",
	}
	var entries []kmsg.DescribeClientQuotasResponseEntry
	for _, line := range slices.Backward(want) {
		words := strings.Fields(line)
		var e kmsg.DescribeClientQuotasResponseEntry
		for _, part := range strings.Split(words[0], ",") {
			kind, name, _ := strings.Cut(part, "=")
			p := kmsg.DescribeClientQuotasResponseEntryEntity{Type: kind}
			if name != "" {
				p.Name = &name
			}
			e.Entity = append(e.Entity, p)
		}
		for _, key := range slices.Sorted(slices.Values(words[1:])) {
			e.Values = append(e.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: key})
		}
		entries = append(entries, e)
	}
	sortQuotas(entries)
	var got []string
	for _, e := range entries {
		var entity []string
		for _, p := range e.Entity {
			entity = append(entity, p.Type+"="+deref(p.Name))
		}
		line := strings.Join(entity, ",")
		for _, v := range e.Values {
			line += " " + v.Key
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
}
