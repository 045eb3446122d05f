//go:build peers

package conformance

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/wire"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// notServed says why we do not serve an API that an Apache serves.
func notServed(key int16) string {
	switch {
	case key == 80, key == 81:
		return "a controller joins the voters by itself, and `barnabas cluster remove` removes it"
	case key >= 38 && key <= 41:
		return "without delegation.token.secret.key no tokens are offered"
	case key == 71, key == 72:
		return "client metrics are offered when a receiver is configured"
	}
	return ""
}

// appendAPIVersions writes the table of what each broker says it serves.
func appendAPIVersions(b *strings.Builder, opts options, seen map[peers.Kind]*transcripts) {
	b.WriteString("\n## What ApiVersions says\n\n| key | API |")
	kinds := append(slices.Clone(opts.peers), peers.Barnabas)
	keys := map[int16]bool{}
	for _, kind := range kinds {
		fmt.Fprintf(b, " %s |", kind)
		for key := range seen[kind].target.ranges {
			keys[key] = true
		}
	}
	b.WriteString(" why not here |\n|---|---|" + strings.Repeat("---|", len(kinds)) + "---|\n")
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		fmt.Fprintf(b, "| %d | %s |", key, schema.Lookup(key).Name)
		for _, kind := range kinds {
			if r, ok := seen[kind].target.ranges[key]; ok {
				fmt.Fprintf(b, " %d–%d |", r[0], r[1])
			} else {
				b.WriteString(" |")
			}
		}
		why := ""
		if _, ok := seen[peers.Barnabas].target.ranges[key]; !ok {
			why = notServed(key)
		}
		fmt.Fprintf(b, " %s |\n", why)
	}
}

// unexplainedVersions are the APIs and versions that an Apache serves and we do not, without a
// reason.
func unexplainedVersions(opts options, seen map[peers.Kind]*transcripts) (all []string) {
	ours := seen[peers.Barnabas].target
	for _, kind := range opts.peers {
		for key, r := range seen[kind].target.ranges {
			name := schema.Lookup(key).Name
			have, ok := ours.ranges[key]
			switch {
			case !ok && notServed(key) == "":
				all = append(all, fmt.Sprintf("%s serves %s, we do not", kind, name))
			case ok && (have[0] > r[0] || have[1] < r[1]):
				all = append(all, fmt.Sprintf("%s serves %s %d to %d, we %d to %d", kind, name, r[0], r[1], have[0], have[1]))
			}
		}
	}
	slices.Sort(all)
	return all
}

// versionScripts compare what ApiVersions says beside the versions: errors, the order of
// the keys, that every version of the response has the same, and the features.
var versionScripts = []script{
	{"apiversions: cluster and node", 18, 5, 0, func(t *T) {
		known := &Response{}
		t.quiet(func() { known = t.do(metadataOf()) })
		cluster, node := known.str("ClusterId"), int32(known.int("Brokers[0].NodeId"))
		for _, c := range []struct {
			cluster *string
			node    int32
		}{{nil, -1}, {&cluster, node}, {&cluster, -1}, {nil, node}, {ptr("other"), node}, {ptr(""), node}, {&cluster, node + 1}, {&cluster, -2}} {
			req := kmsg.NewPtrApiVersionsRequest()
			req.ClientSoftwareName, req.ClientSoftwareVersion = "conformance", "1"
			req.ClusterID, req.NodeID = c.cluster, c.node
			p := t.on("a").send(req)
			tree, _ := p.receive(responseTimeout)
			t.note("error", wire.At(asAny(tree), "ErrorCode"))
			list, _ := wire.At(asAny(tree), "ApiKeys").(wire.List)
			t.note("has keys", wire.Raw(fmt.Sprint(len(list) > 0)))
		}
		t.on("a").open()
	}},
	{"unregistercontroller: which is not there, and the active one", 94, 0, 0, func(t *T) {
		for _, id := range []int32{77, -1, 1} {
			req := kmsg.NewPtrUnregisterControllerRequest()
			req.ControllerID = id
			t.do(req)
		}
	}},
	{"apiversions: the rest of the response", 18, 0, 0, func(t *T) {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "conformance", "1"
		p := t.on("a").send(req)
		tree, state := p.receive(responseTimeout)
		if tree == nil {
			p.record(nil, state)
			return
		}
		list, _ := tree.Get("ApiKeys").(wire.List)
		last, sorted, agrees := int64(-1), true, true
		for _, x := range list {
			key := x.(*wire.Struct)
			n := key.Get("ApiKey").(int64)
			sorted = sorted && n > last
			last = n
			r, ok := t.target.ranges[int16(n)]
			if n == 18 || (t.target.kind.IsApache4() && n == 0) {
				continue // changed by newTarget
			}
			agrees = agrees && ok && int64(r[0]) == key.Get("MinVersion") && int64(r[1]) == key.Get("MaxVersion")
		}
		t.note("keys in order", wire.Raw(fmt.Sprint(sorted)))
		t.note("keys as in v0", wire.Raw(fmt.Sprint(agrees)))
		t.note("error", tree.Get("ErrorCode"))
		t.note("throttled", tree.Get("ThrottleTimeMs"))
		for _, f := range []string{"SupportedFeatures", "FinalizedFeatures"} {
			levels := &wire.Struct{}
			features, _ := tree.Get(f).(wire.List)
			for _, x := range features {
				s := x.(*wire.Struct)
				name, _ := s.Get("Name").(string)
				levels.Set(name,
					wire.Raw(fmt.Sprintf("%v to %v", cmp.Or(s.Get("MinVersion"), s.Get("MinVersionLevel")), cmp.Or(s.Get("MaxVersion"), s.Get("MaxVersionLevel")))))
			}
			t.note(f, levels)
		}
		if epoch, ok := tree.Get("FinalizedFeaturesEpoch").(int64); ok {
			t.note("finalized features epoch", wire.Raw(fmt.Sprint(epoch >= 0)))
		}
		t.note("ZkMigrationReady", tree.Get("ZkMigrationReady"))
	}},
}
