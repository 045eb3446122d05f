// Package request provides what the handlers of all APIs use: a [Context] with the metadata, the partitions, authorization
// and the broker's settings; the [Client] behind a request with its quotas and cached ACL decisions; and the error codes and
// messages that responses carry.
//
// A handler package, such as broker/fetch or broker/produce, holds a *Context and never the broker itself. All functions are safe for
// concurrent use, unless their comment says otherwise. An [ElementWriter] and the functions that take a request may be used only by the
// goroutine that is handling that request.
package request
