package health

import (
	"fmt"
	"time"
)

// floodRejections is how many connections have to be rejected between two checks to count as a flood.
const floodRejections = 10

// floodState holds the count of rejected connections at the last check.
type floodState struct{ rejected int64 }

func (w *Watch) checkConnectionFlood() []finding {
	p := w.Connections()
	rejected := p.Refused - w.flood.rejected
	w.flood.rejected = p.Refused
	f := finding{key: "flood", linger: time.Minute, over: "New connections are served again"}
	switch {
	case p.Waiting:
		f.cause = fmt.Sprintf("A flood of connections: the broker is at a connection limit, so new ones wait. %v has the most, %d of %d",
			p.Busiest, p.BusiestOpen, p.Open)
		f.do = fmt.Sprintf("stop the client at %v; `barnabas config set cluster max.connections.per.ip=N` limits each address", p.Busiest)
		f.gracePeriod, f.linger = interval, 0
	case rejected >= floodRejections:
		f.cause = fmt.Sprintf("A flood of connections: %d were refused since the last check, the last from %v", rejected, p.LastRefused)
		f.do = fmt.Sprintf("stop the client at %v, which may open a connection for each record; `barnabas config describe broker %d` shows the limits",
			p.LastRefused, w.NodeID)
	default:
		return nil
	}
	return []finding{f}
}

// checkUnreadResponses reports the client whose connections were last closed for the memory of their unread responses.
func (w *Watch) checkUnreadResponses() []finding {
	p := w.Connections()
	closed := p.Unread - w.unread
	w.unread = p.Unread
	if closed == 0 {
		return nil
	}
	return []finding{{key: "unread responses", linger: time.Minute, over: "Unread responses no longer use up the memory for responses",
		cause: fmt.Sprintf("Unread responses use up the memory for responses: %d connections were closed since the last check, the last of %.200q at %v",
			closed, p.LastUnread.Principal.String(), p.LastUnread.Host),
		do: "stop that client, or lower its fetch.max.bytes; a higher queued.max.request.bytes gives the broker more of this memory"}}
}
