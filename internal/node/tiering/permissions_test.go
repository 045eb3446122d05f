package tiering

import (
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

func TestLossIsListedOnlyWithDescribeConfigsOnItsTopic(t *testing.T) {
	p := newTieredPartition(t, false)
	p.offloadSegments(2)
	delete(p.objects.all, p.segmentKey(0))
	p.checkNow()
	for want, granted := range []acl.Operation{acl.Describe, acl.DescribeConfigs} {
		may := func(op acl.Operation, r acl.Resource) bool { return op == granted && r == acl.Topic("orders") }
		if losses, err := p.losses(t.Context(), may, adminapi.None{}); err != nil || len(losses) != want {
			t.Errorf("with %s: %v, %v", granted.Name(), losses, err)
		}
	}
}
