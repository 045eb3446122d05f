package console

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
)

func TestDeniedProducerIsOfferedWriteOnATopic(t *testing.T) {
	row := denialRow{DenialCount: statsapi.DenialCount{Principal: auth.User("shop"),
		Operation: acl.IdempotentWrite, Resource: acl.Cluster(), API: "InitProducerId"}}
	r := row.Remedy()
	if !strings.HasSuffix(r.Command, "--operation Write --topic TOPIC") ||
		!strings.Contains(r.Link, "operation=Write") || !strings.Contains(r.Link, "type=Topic") {
		t.Errorf("%+v", r)
	}
}
