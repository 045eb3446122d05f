package ops

import (
	"context"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AuditHead returns the head of a node's audit log as the metadata has it, or "" if the node has noted none.
func (a *Admin) AuditHead(ctx context.Context, node int32) (string, error) {
	key := metadata.AuditHeadKey(node)
	values, err := ReadSettings(ctx, a.AsClient(), kmsg.ConfigResourceTypeBroker, "", key)
	return values[key], err
}
