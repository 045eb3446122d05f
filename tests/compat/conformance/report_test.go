//go:build peers

package conformance

import (
	"maps"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/wire"
)

// maxShown is how many differences of one script are logged without -each.
const maxShown = 5

// checkResponses fails the test if a script ended early, or if its responses differ without an explanation.
func checkResponses(t *testing.T, kinds []peers.Kind, p playing, seen map[peers.Kind]*transcripts) {
	name, events := p.name(), eventsOf(p, seen)
	for kind, got := range seen {
		if *transcriptsFlag {
			for _, e := range got.events[name] {
				t.Logf("%s: %s\n%s", kind, e.Label, wire.Text(e.Response))
			}
		}
		if err := got.errs[name]; err != nil {
			t.Errorf("ended early on %s: %v", kind, err)
		}
	}
	differences := judge(kinds, name, events).unexplained
	for i, d := range differences {
		if i == maxShown && !*eachFlag {
			t.Logf("-each shows %d more differences", len(differences)-i)
			break
		}
		t.Error(d)
	}
}

// summarize checks the advertised API versions, logs the totals, minimizes the generated scripts that differ, and writes the page.
func summarize(t *testing.T, opts options, playings []playing, seen map[peers.Kind]*transcripts, shrink *shrinker) {
	unexplained, explainedCount, compared := 0, map[string]int{}, map[peers.Kind]int{}
	var roots []root
	for _, p := range playings {
		events := eventsOf(p, seen)
		for _, kind := range opts.peers {
			compared[kind] += min(len(events[kind]), len(events[peers.Barnabas]))
		}
		j := judge(opts.peers, p.name(), events)
		for why, n := range j.explained {
			explainedCount[why] += n
		}
		unexplained += len(j.unexplained)
		// What differs later may follow from what differs first.
		if len(j.unexplained) > 0 && shrink.sent[p.script.name] != nil {
			roots = append(roots, root{playing: p, difference: j.unexplained[0]})
		}
	}
	for _, got := range seen {
		unexplained += len(got.errs)
	}
	for _, text := range unexplainedVersions(opts, seen) {
		t.Error(text)
		unexplained++
	}
	logSilent(t, seen)
	for _, why := range slices.Sorted(maps.Keys(explainedCount)) {
		t.Logf("explained %d times: %s", explainedCount[why], why)
	}
	for _, kind := range opts.peers {
		t.Logf("compared %d exchanges with %s", compared[kind], kind)
	}
	tried := map[string]bool{}
	for _, r := range roots {
		if sort := r.difference.kind(); !tried[sort] && len(tried) < *shrinkFlag {
			tried[sort] = true
			if err := shrink.shrink(r.playing, r.difference); err != nil {
				t.Fatal(err)
			}
		}
	}
	if opts.docs != "" {
		if err := writeDocs(opts, playings, seen, explainedCount, unexplained, shrink.calm); err != nil {
			t.Fatal(err)
		}
	}
}

// logSilent logs the requests that got no response.
func logSilent(t *testing.T, seen map[peers.Kind]*transcripts) {
	counts := map[string]int{}
	for kind, got := range seen {
		for _, events := range got.events {
			for _, e := range events {
				if e.Response == wire.Raw("silent") {
					counts[string(kind)+" "+e.Label]++
				}
			}
		}
	}
	for _, label := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("silent %d times: %s", counts[label], label)
	}
}

// root is the first difference of a script.
type root struct {
	playing
	difference
}
