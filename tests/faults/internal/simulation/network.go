package simulation

import (
	"errors"
	"slices"
	"time"
)

// host is a machine on the network with one process on it.
type host struct {
	world  *world
	index  int
	life   int // of the process; 0 before the first one
	up     bool
	paused bool       // the process does not run: SIGSTOP, or no CPU time
	missed []func()   // what it will do when it runs again
	calls  []*pending // that others wait for
	settle func()     // called after everything that the process did; may be nil
}

// do has the process do something now, if it still lives the life that is given.
func (h *host) do(life int, run func()) {
	if !h.up || h.life != life {
		return
	}
	if h.paused {
		h.missed = append(h.missed, func() { h.do(life, run) })
		return
	}
	run()
	if h.settle != nil && h.up && h.life == life {
		h.settle()
	}
}

// after is a timer of the process.
func (h *host) after(d time.Duration, run func()) {
	life := h.life
	h.world.after(d, func() { h.do(life, run) })
}

// every is a timer that goes on.
func (h *host) every(d time.Duration, run func()) {
	h.after(d, func() {
		run()
		h.every(d, run)
	})
}

func (h *host) resume() {
	h.paused = false
	missed := h.missed
	h.missed = nil
	for _, run := range missed {
		run()
	}
}

// network connects all hosts. Each direction of each pair can be cut or slow.
type network struct {
	world *world
	cut   [][]bool
	delay [][]time.Duration // at most so much more
	late  int               // one in so many messages comes seconds late, if not 0
}

func newNetwork(w *world, hosts int) *network {
	n := &network{world: w, cut: make([][]bool, hosts), delay: make([][]time.Duration, hosts)}
	for i := range hosts {
		n.cut[i], n.delay[i] = make([]bool, hosts), make([]time.Duration, hosts)
	}
	return n
}

func (n *network) heal() {
	for i := range n.cut {
		clear(n.cut[i])
		clear(n.delay[i])
	}
	n.late = 0
}

// connected says whether both directions work.
func (n *network) connected(a, b *host) bool {
	return !n.cut[a.index][b.index] && !n.cut[b.index][a.index]
}

func (n *network) latency(from, to *host) time.Duration {
	d := n.world.between(100*time.Microsecond, 1500*time.Microsecond)
	if more := n.delay[from.index][to.index]; more > 0 {
		d += n.world.between(0, more)
	}
	if n.late > 0 && n.world.chance(n.late) {
		d += n.world.between(0, 2*sessionTimeout)
	}
	return d
}

// The time after which TCP sends again what has not arrived, and how often it does.
const (
	retransmission  = 200 * time.Millisecond
	retransmissions = 5
)

// send has a process do something when a message has reached it. Messages may overtake each other:
// they are of different connections. Where the way is cut they come late, or never.
func (n *network) send(from, to *host, receive func()) {
	if from == to {
		from.after(10*time.Microsecond, receive)
		return
	}
	n.attempt(from, to, to.life, 0, receive)
}

func (n *network) attempt(from, to *host, life, attempt int, receive func()) {
	n.world.after(n.latency(from, to), func() {
		if !n.cut[from.index][to.index] {
			to.do(life, receive)
			return
		}
		if attempt < retransmissions {
			n.world.after(retransmission<<attempt, func() { n.attempt(from, to, life, attempt+1, receive) })
		}
	})
}

var errNoResponse = errors.New("no response")

// pending is a call whose end the caller has yet to hear of.
type pending struct {
	over bool
	fail func()
}

// hangUp notifies the callers that wait for a process that has ended.
func (n *network) hangUp(h *host) {
	for _, c := range h.calls {
		c.fail()
	}
	h.calls = nil
}

// call sends a request from one process to another. serve gets a function that sends the
// response. done is called once: with the response, or with an error when it has not come in time or the other
// process is not there.
func call[T any](n *network, from, to *host, timeout time.Duration, serve func(reply func(T)), done func(T, error)) {
	var none T
	c := &pending{}
	caller, life := from.life, to.life
	finish := func(response T, err error) {
		if !c.over {
			c.over = true
			done(response, err)
		}
	}
	c.fail = func() {
		if !c.over && n.connected(from, to) {
			n.world.after(n.latency(to, from), func() { from.do(caller, func() { finish(none, errNoResponse) }) })
		}
	}
	from.after(timeout, func() { finish(none, errNoResponse) })
	if !to.up {
		c.fail() // connection refused
		return
	}
	if len(to.calls) == cap(to.calls) {
		to.calls = slices.DeleteFunc(to.calls, func(c *pending) bool { return c.over })
	}
	to.calls = append(to.calls, c)
	n.send(from, to, func() {
		serve(func(response T) {
			if from.life == caller && to.life == life && to.up {
				n.send(to, from, func() { finish(response, nil) })
			}
		})
	})
}
