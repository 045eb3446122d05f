package cli_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
)

func TestOperatorSeesRemoteBytesAndFailures(t *testing.T) {
	data, store := "log.dirs="+t.TempDir(), t.TempDir()
	b := brokertest.Start(t, data, "barnabas.remote.storage.url=file://"+store, "barnabas.remote.storage.copy.interval.ms=1",
		"barnabas.remote.storage.checkpoint.interval.ms=100", "barnabas.remote.storage.snapshot.interval.ms=100", "remote.log.manager.task.interval.ms=20")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1", "-c", "remote.storage.enable=true")
	o.run(0, "produce", "old", "one")
	o.await(`71 B in the object store .* newest checkpoint: (\d+s ago)`, "topic", "describe", "old")
	o.expect("invalid to disable", o.run(1, "config", "delete", "topic", "old", "remote.storage.enable"))

	await := func(what string, holds func() bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("waited in vain for %s; incidents: %q", what, inspect.Node(b).Problems())
			}
		}
	}
	o.run(0, "config", "set", "cluster", "barnabas.tenant.rules=old max.topics=5")
	stored := fmt.Sprintf(`tenant_stored_bytes{prefix="old"} %d\n`, 2*(71+log.SegmentOverhead)) // the segment and its copy
	for _, sample := range []string{`remotelogsizebytes{topic="old"} 71\n`, `remotecopylagbytes 0\n`, `remotecopybytes_total [1-9]`, stored} {
		await(sample, func() bool {
			var w exposition.Writer
			inspect.Node(b).WriteMetrics(&w, true)
			return regexp.MustCompile(sample).Match(w.Bytes())
		})
	}

	hasIncident := func() bool {
		return slices.ContainsFunc(inspect.Node(b).Problems(), func(p string) bool { return strings.HasPrefix(p, "Tiered storage fails") })
	}
	if err := os.Rename(store, store+"-away"); err != nil {
		t.Fatal(err)
	}
	o.run(0, "produce", "old", "two")
	await("the incident", func() bool { b.Advance(time.Minute); return hasIncident() })
	if err := os.Rename(store+"-away", store); err != nil {
		t.Fatal(err)
	}
	await("its end", func() bool { return !hasIncident() })

	b.Stop()
	b = brokertest.Start(t, data)
	await("the incident of a broker without a store", hasIncident)
}
