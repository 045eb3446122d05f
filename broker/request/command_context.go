package request

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/metadata"
)

// OnBehalfOf returns a context that names the client of r. Handlers use it for a metadata command that the client has requested. Without
// it, Apache Kafka's controllers would execute the command with the permissions and the quota of this broker. The handler must still
// authorize the request itself.
func OnBehalfOf(ctx context.Context, r *network.Request) context.Context {
	s := r.Session
	return metadata.WithClient(ctx, metadata.Client{PrincipalType: s.Principal.Type, PrincipalName: s.Principal.Name, ByToken: s.TokenID != "",
		Host: s.Host, ID: r.ClientID})
}
