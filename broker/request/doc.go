// Package request provides what the handlers of all APIs use: a [Context] with the metadata, the partitions, authorization
// and the broker's settings; the [Client] behind a request with its quotas and cached ACL decisions; and the error codes and
// messages that responses carry.
//
// A handler package (broker/fetch, broker/produce and others) holds a *Context and never the
// broker. All functions may be called by any number of goroutines, except where a comment says
// that only the connection's reading goroutine may call one.
package request
