package request

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// CodecWaiter returns the [limit.Waiter] with which a request waits for memory to decompress or compress a batch. It allocates nothing.
func CodecWaiter(r *network.Request) limit.Waiter { return (*codecWaiter)(r) }

// Codecs returns the [protocol.CodecUser] through which a request must decompress or compress the batches of a log. It limits the memory
// that all requests together use for that work.
func Codecs(r *network.Request, l *log.Log) protocol.CodecUser {
	codecs := l.Codecs(r.Session.Principal.Name)
	codecs.Waiter = CodecWaiter(r)
	return codecs
}

type codecWaiter network.Request

// WaitUntil implements [limit.Waiter]. The wait needs no deadline. The memory is held only by compressions and decompressions that are
// running, and they never block.
func (w *codecWaiter) WaitUntil(granted <-chan struct{}) {
	(*network.Request)(w).Wait(network.ForService, network.OwnDeadline, func(context.Context) { <-granted })
}
