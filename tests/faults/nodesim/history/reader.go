//go:build nodesim

package history

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

// reader is a consumer of committed records without a group. It must get each record once, and in order.
type reader struct {
	topic   *topic
	process *process
	seen    map[position]bool
}

func (t *topic) startReader(options ...kgo.Opt) *reader {
	rd := &reader{topic: t, seen: map[position]bool{}}
	rd.process = t.world.startClient("reader-of-"+t.name, func(p *process) {
		c := t.site.newClient(p, append([]kgo.Opt{kgo.ConsumeTopics(t.name), kgo.FetchIsolationLevel(kgo.ReadCommitted())}, options...)...)
		next := map[int32]int64{}
		for {
			for _, r := range p.poll(c) {
				t.observe(r)
				if r.Offset < next[r.Partition] {
					t.world.fail("%s goes back from offset %d to %v", p.name, next[r.Partition], positionOf(r))
				}
				rd.seen[positionOf(r)], next[r.Partition] = true, r.Offset+1
			}
		}
	})
	return rd
}

func (rd *reader) checkHasAll() error {
	for at := range rd.topic.log {
		if !rd.seen[at] {
			return fmt.Errorf("%s lacks %v", rd.process.name, at)
		}
	}
	return nil
}
