package integration

import (
	"strconv"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The work for a request that names very many things must be proportional to its size. With quadratic work, these tests
// would take many seconds.
func TestLargeAdminRequestsTakeLinearWork(t *testing.T) {
	const count = 40_000
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "there")
	name := func(i int) string {
		if i == count/2 {
			return "there"
		}
		return strconv.Itoa(i)
	}
	check := func(t *testing.T, i int, resource string, code int16) {
		t.Helper()
		want := protocol.ErrUnknownTopicOrPartition
		if i == count/2 {
			want = protocol.None
		}
		if resource != name(i) || protocol.ErrorCode(code) != want {
			t.Fatalf("element %d is of %q and has error %v, want %v", i, resource, protocol.ErrorCode(code), want)
		}
	}
	t.Run("IncrementalAlterConfigs", func(t *testing.T) {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.ValidateOnly = true
		for i := range count {
			r := kmsg.NewIncrementalAlterConfigsRequestResource()
			r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, name(i)
			req.Resources = append(req.Resources, r)
		}
		for i, r := range fixture.Dial(t, b).Call(req).(*kmsg.IncrementalAlterConfigsResponse).Resources {
			check(t, i, r.ResourceName, r.ErrorCode)
		}
	})
	t.Run("AlterConfigs", func(t *testing.T) {
		req := kmsg.NewPtrAlterConfigsRequest()
		req.ValidateOnly = true
		for i := range count {
			r := kmsg.NewAlterConfigsRequestResource()
			r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, name(i)
			req.Resources = append(req.Resources, r)
		}
		for i, r := range fixture.Dial(t, b).Call(req).(*kmsg.AlterConfigsResponse).Resources {
			check(t, i, r.ResourceName, r.ErrorCode)
		}
	})
	t.Run("AlterClientQuotas", func(t *testing.T) {
		req := kmsg.NewPtrAlterClientQuotasRequest()
		entry := kmsg.NewAlterClientQuotasRequestEntry()
		for i := range count {
			part := kmsg.NewAlterClientQuotasRequestEntryEntity()
			part.Type = name(i)
			entry.Entity = append(entry.Entity, part)
		}
		req.Entries = append(req.Entries, entry)
		entries := fixture.Dial(t, b).Call(req).(*kmsg.AlterClientQuotasResponse).Entries
		if len(entries) != 1 || len(entries[0].Entity) != count || entries[0].ErrorCode != int16(protocol.ErrInvalidRequest) {
			t.Errorf("%d entries", len(entries))
		}
	})
}
