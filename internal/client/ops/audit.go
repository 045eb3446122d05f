package ops

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AuditHead returns the head of a node's audit log as the metadata has it, or "" if the node has noted none.
func (a *Admin) AuditHead(ctx context.Context, node int32) (string, error) {
	key := metadata.AuditHeadKey(node)
	values, err := ReadSettings(ctx, a.AsClient(), kmsg.ConfigResourceTypeBroker, "", key)
	return values[key], err
}

// MayHaveAuditLog reports whether the brokers keep an audit log. It returns true if a broker of Barnabas does not say.
func (a *Admin) MayHaveAuditLog(ctx context.Context) bool {
	b, err := adminapi.SecurityFacts.Call(ctx, a.AsClient(), adminapi.None{})
	if err != nil {
		return !errors.Is(err, adminapi.ErrNotSupported)
	}
	return b != nil && b.AuditLog
}
