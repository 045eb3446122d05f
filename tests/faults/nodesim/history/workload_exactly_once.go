//go:build nodesim

package history

import (
	"fmt"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

// runExactlyOnce: two members copy a topic in transactions, and the output has one committed copy of each input.
func runExactlyOnce(w *world) {
	in, out := w.east.createTopic("input"), w.east.createTopic("output")
	options := append(memberOptions("copiers", in, oneIn(2)), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for _, name := range []string{"copier-1", "copier-2"} {
		w.startApplication(name, func(p *process) { copyUntilError(p, in, out, options) })
	}
	checkCopies := func() error {
		copies := map[string]position{}
		for at, each := range out.log {
			if other, isCopied := copies[string(each.key)]; isCopied {
				w.fail("the input %s has the outputs %v and %v", each.key, other, at)
			}
			copies[string(each.key)] = at
		}
		for at := range in.log {
			if _, isCopied := copies[at.String()]; !isCopied {
				return fmt.Errorf("the input %v has no output", at)
			}
		}
		return nil
	}
	w.await("exactly-once", all(in.startWriter(writer{}).checkDone, checkCopies, out.startReader().checkHasAll))
	out.audit()
	w.must(checkCopies())
}

// copyUntilError gives each output the position of its input as the key.
func copyUntilError(p *process, in, out *topic, options []kgo.Opt) {
	session, err := kgo.NewGroupTransactSession(append(in.site.clientOptions(p, options...), kgo.TransactionalID(p.name))...)
	p.world.must(err)
	defer session.Close()
	for err == nil {
		think()
		var writes []*write
		for _, r := range p.poll(session) {
			in.observe(r)
			next := out.newWrite(rand.N(p.world.Partitions))
			next.key = []byte(positionOf(r).String())
			writes = append(writes, next)
		}
		if len(writes) > 0 {
			_, err = out.writeTransaction(p, session.Client(), writes, session.Begin, session.End)
		}
	}
}
