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

// MayHaveAuditLog reports whether the brokers keep an audit log, as the first one of Barnabas that responds says. It returns true
// if all of them fail, as for a user who may not ask.
func (a *Admin) MayHaveAuditLog(ctx context.Context, brokers []Broker) bool {
	hasFailed := false
	for _, b := range brokers {
		if !b.Live {
			continue
		}
		found, err := adminapi.SecurityFacts.Call(ctx, a.cluster.At(b.Address), adminapi.None{})
		if err == nil && found != nil {
			return found.AuditLog
		}
		hasFailed = hasFailed || !errors.Is(err, adminapi.ErrNotSupported)
	}
	return hasFailed
}
