// Package timeslice keeps goroutines that are always busy from delaying the requests of other connections.
//
// Go polls the network only when a processor has no goroutine to run, or every 10 ms. If all processors run goroutines that never
// wait, new requests stay unnoticed for that long. An example is the goroutine of a connection whose socket always has more data.
// runtime.Gosched does not help, because the goroutine stays runnable.
//
// So such a goroutine measures its working time with a [Slice], and calls [Slice.Yield] between its steps. When the slice is used
// up, the goroutine joins the queue of the node's [Scheduler]. The first goroutine in the queue waits once in Go's network
// poller, and continues after the requests that this poll has found. A request thus waits for about one slice, however many
// goroutines are busy.
//
// A goroutine must not yield while it holds a lock that a request needs. Until a slice is used up, Yield only reads the clock.
package timeslice
