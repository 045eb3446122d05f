package fetch

import (
	"testing"

	"github.com/barnabas-broker/barnabas/replication"
)

func TestFetchDoesNotWaitForReplicaThatClosedAfterTheRead(t *testing.T) {
	closed := new(replication.Partition) // it has no log
	f := &fetch{minBytes: 1, fetchBuffers: &fetchBuffers{partitions: make([]fetchPartition, 1), results: []fetchResult{{source: closed}}}}
	if f.availableBytes() < f.minBytes {
		t.Error("the fetch would wait until its deadline")
	}
}
