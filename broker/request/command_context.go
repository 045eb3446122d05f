package request

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/metadata"
)

// OnBehalfOf returns the context for a metadata command that a client has asked for. Without it, Apache Kafka's controllers
// would execute the command with the permissions and the quota of this broker. The handler still has to authorize the request.
func OnBehalfOf(ctx context.Context, r *network.Request) context.Context {
	s := r.Session
	return metadata.WithClient(ctx, metadata.Client{PrincipalType: s.Principal.Type, PrincipalName: s.Principal.Name, ByToken: s.TokenID != "",
		Host: s.Host, ID: r.ClientID})
}
