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

// WaitingClient is a client that waits for the result of its command. A store on ZooKeeper asks it whether to go on during an
// outage, also after the deadline of the command's context. Other stores ignore it.
type WaitingClient struct {
	// HasLeft reports whether the client has closed its connection.
	HasLeft func() bool
	// IsAtFencedBroker reports whether the cluster is known to go on without the broker that the client has asked.
	IsAtFencedBroker func() bool
}

type waitingClientKey struct{}

// WithWaitingClient returns a context for the command of such a client.
func WithWaitingClient(ctx context.Context, c WaitingClient) context.Context {
	return context.WithValue(ctx, waitingClientKey{}, c)
}

// WaitingClientOf returns the waiting client of a context. It reports false if there is none.
func WaitingClientOf(ctx context.Context) (WaitingClient, bool) {
	c, ok := ctx.Value(waitingClientKey{}).(WaitingClient)
	return c, ok
}
