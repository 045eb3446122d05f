package request

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// CodecWaiter returns what lets a request wait for its turn to decompress or compress a batch. It allocates nothing.
func CodecWaiter(r *network.Request) limit.Waiter { return (*codecWaiter)(r) }

// Codecs returns the bound within which a request decompresses or compresses the batches of a log.
func Codecs(r *network.Request, l *log.Log) protocol.CodecUser {
	codecs := l.Codecs(r.Session.Principal.Name)
	codecs.Waiter = CodecWaiter(r)
	return codecs
}

type codecWaiter network.Request

// WaitUntil implements [limit.Waiter]. The wait has no deadline, because it ends when the work before it has run.
func (w *codecWaiter) WaitUntil(granted <-chan struct{}) {
	(*network.Request)(w).Wait(network.ForService, network.OwnDeadline, func(context.Context) { <-granted })
}
