// Package origin carries the client that has asked for a metadata command, from the request handler to the store.
//
// Apache Kafka's controllers authorize a command, charge its quota and write their audit log by the principal of the client.
// A store that sends commands to them takes the client from the command's context. Other stores ignore it. A command
// without a client is the broker's own.
package origin

import (
	"context"
	"net/netip"
)

// Client is the sender of a request, as the broker has authenticated it.
type Client struct {
	PrincipalType, PrincipalName string
	ByToken                      bool       // it has logged in with a delegation token
	Host                         netip.Addr // its address
	ID                           string     // its client.id
}

type key struct{}

// With returns a context for the commands of a client.
func With(ctx context.Context, c Client) context.Context { return context.WithValue(ctx, key{}, c) }

// Of returns the client of a context. It reports false if there is none.
func Of(ctx context.Context) (Client, bool) {
	c, ok := ctx.Value(key{}).(Client)
	return c, ok
}
