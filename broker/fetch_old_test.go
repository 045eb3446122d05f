package broker_test

import (
	"encoding/binary"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Clients of Fetch v0–v3 get no control records. The broker has to skip them for these clients, even if the next records
// do not fit into the requested size.
func TestOldFetchesGetPastWhatConversionLeavesNothingOf(t *testing.T) {
	b := brokertest.Start(t)
	w := dial(t, b)
	makeTopic(w, "old")
	for offset := range int64(3) {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: offset, Control: true}, protocol.Record{
			Offset: offset, Key: []byte{0, 0, 0, 2}, Value: make([]byte, 6)})
		if err != nil {
			t.Fatal(err)
		}
		if err := inspect.Broker(b).AppendAsIs("old", 0, batch); err != nil {
			t.Fatal(err)
		}
	}
	if resp := w.call(produceOf("old", -1, recordsOf(t, 1000))).(*kmsg.ProduceResponse); resp.Topics[0].Partitions[0].BaseOffset != 3 {
		t.Fatalf("%+v", resp)
	}
	fetch := func(version int16, most int32) (protocol.ErrorCode, []byte) {
		req := fetchRequest("old", 0)
		req.SetVersion(version)
		req.ReplicaID, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = -1, 1, most, 10
		req.Topics[0].Partitions[0].PartitionMaxBytes = most
		got := w.call(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		return protocol.ErrorCode(got.ErrorCode), got.RecordBatches
	}
	for version := range int16(4) {
		for _, most := range []int32{40, 100, 500} {
			code, records := fetch(version, most)
			if code != protocol.None || len(records) < int(most) || version < 3 && len(records) != int(most) {
				t.Errorf("v%d, up to %d bytes: %v, %d bytes", version, most, code, len(records))
				continue
			}
			if offset := binary.BigEndian.Uint64(records); offset != 3 {
				t.Errorf("v%d, up to %d bytes: offset %d", version, most, offset)
			}
		}
	}
}
