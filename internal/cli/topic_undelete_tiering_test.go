package cli_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestUndeleteBringsBackRecordsAfterTieringWasDisabled(t *testing.T) {
	t.Parallel()
	b := startTiered(t, "barnabas.remote.storage.url=file://"+t.TempDir())
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1", "-c", "remote.log.delete.on.disable=true")
	for _, value := range []string{"a", "b"} {
		writeRemote(t, o, "old", value)
		o.run(0, "topic", "alter", "old", "-c", "remote.storage.enable=false", "-x")
		awaitCheckpoints(t, b, 10) // most checkpoints have no remote log
		o.run(0, "topic", "alter", "old", "-c", "remote.storage.enable=true")
	}
	writeRemote(t, o, "old", "c")
	o.run(0, "topic", "undelete", "old", "--since", "-1h", "-x")
	o.expectCommitted("old", "0=a 1=b 2=c")
}
