//go:build peers

package overload

import (
	"flag"
	"testing"
)

var (
	brokerKind = flag.String("broker", "barnabas", "for stalled-clients and flood: barnabas, apache-3.9.2 or apache-4.3.1")
	program    = flag.String("program", "", "for the loads with a memory limit: the absolute path of another Barnabas to start than that of this tree")
	usesGroups = flag.Bool("cgroup", true, "use control groups if that is possible")
)

func TestOverloadSample(t *testing.T) {
	t.Run("stalled-clients", func(t *testing.T) { stallClients(t, scenarios(10)) })
	t.Run("random-mix", func(t *testing.T) { runMix(t, 256, 3) })
}
