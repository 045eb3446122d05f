package metadata

import (
	"context"
	"net/netip"
)

// Client is the client that has asked for a command, as the broker has authenticated it.
//
// Apache Kafka's controllers authorize a command, charge its quota and write their audit log by the principal of the client.
// A store that sends commands to them takes the client from the command's context. Other stores ignore it. A command
// without a client is the broker's own.
type Client struct {
	PrincipalType, PrincipalName string
	ByToken                      bool       // it has logged in with a delegation token
	Host                         netip.Addr // its address
	ID                           string     // its client.id
}

type clientKey struct{}

// WithClient returns a context for the commands of a client.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

// ClientOf returns the client of a context. It reports false if there is none.
func ClientOf(ctx context.Context) (Client, bool) {
	c, ok := ctx.Value(clientKey{}).(Client)
	return c, ok
}

type abandonedKey struct{}

// WithAbandonedCheck returns a context for a command whose client waits for the result. The function reports whether that client has
// closed its connection. On ZooKeeper, such a command may outlast the deadline of its context while the client is connected.
func WithAbandonedCheck(ctx context.Context, isAbandoned func() bool) context.Context {
	return context.WithValue(ctx, abandonedKey{}, isAbandoned)
}

// AbandonedCheckOf returns the function of [WithAbandonedCheck], or nil if the context has none.
func AbandonedCheckOf(ctx context.Context) (isAbandoned func() bool) {
	isAbandoned, _ = ctx.Value(abandonedKey{}).(func() bool)
	return isAbandoned
}
