package tenant_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

func TestFullTenantHasRoomForSomeOffsets(t *testing.T) {
	shop := &tenant.Tenant{Prefix: "shop.", Limits: map[tenant.Limit]int64{tenant.MaxStoredBytes: 1000}}
	for _, tt := range []struct {
		storedBytes, offsetBytes int64
		isAllowed                bool
	}{{1000, 1000, true}, {1001, 1001, false}, {5000, 100, true}, {5000, 101, false}} {
		if err := shop.CheckOffsets(tt.storedBytes, tt.offsetBytes); (err == nil) != tt.isAllowed {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
