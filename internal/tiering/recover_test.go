package tiering

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// recoverFromBackup goes on for a while, and then returns to the present metadata, as `barnabas cluster recover` does with a backup.
// It returns what a consumer got before the return.
func (p *tieredPartition) recoverFromBackup(since func()) []byte {
	backup := p.image.Load()
	since()
	all, err := p.readAll(1000)
	p.must(err)
	_, err = p.CheckpointOnce(p.t.Context())
	p.must(err)
	p.Apply(nil, backup)
	p.record(&metadata.RecoveryRecord{ID: protocol.UUID{9}}, &metadata.LeaderEpochRecord{TopicID: ordersID.TopicID, LeaderEpoch: 1000})
	return all
}

func (p *tieredPartition) addHistory() {
	p.elect()
	p.produce(3, 10)
	p.offload()
}

func TestRecoveredMetadataGetsItsCopiesBack(t *testing.T) {
	deleteBelow := func(offset int64) func(*tieredPartition) {
		return func(p *tieredPartition) {
			p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: offset})
		}
	}
	for name, change := range map[string]func(*tieredPartition){
		"new copies":               (*tieredPartition).addHistory,
		"some known ones are gone": deleteBelow(4),
		"all known ones are gone":  deleteBelow(7),
		"all are gone":             deleteBelow(9),
	} {
		for _, hasKey := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", key=", hasKey), func(t *testing.T) {
				p := newTieredPartition(t, hasKey)
				p.addHistory()
				p.addHistory()
				var epochs string
				want := p.recoverFromBackup(func() {
					p.addHistory()
					change(p)
					epochs = fmt.Sprint(p.Epochs(p.log))
				})
				p.must(p.FinishRecovery(t.Context()))
				p.elect()
				p.must(p.passMinute())
				if got, err := p.readAll(1000); err != nil || !bytes.Equal(got, want) || fmt.Sprint(p.Epochs(p.log)) != epochs {
					t.Errorf("a consumer gets %d of %d bytes, %v; epochs %v, want %s", len(got), len(want), err, p.Epochs(p.log), epochs)
				}
			})
		}
	}
}

func TestRecoveryNeedsTheStoreOfTheCluster(t *testing.T) {
	p := newTieredPartition(t, false)
	p.addHistory()
	p.recoverFromBackup(p.addHistory)
	for _, wrong := range []*objectMap{{err: errors.New("down")}, {}} {
		p.opts.Store = wrong
		if p.FinishRecovery(t.Context()) == nil || !NeedsRecovery(p.image.Load()) {
			t.Errorf("the recovery has ended with a store whose error is %v", wrong.err)
		}
	}
}

// Leaders may have used the offsets of the forgotten copies again.
func TestCopiesStayForgottenOnceABrokerHasServed(t *testing.T) {
	p := newTieredPartition(t, false)
	p.addHistory()
	p.recoverFromBackup(p.addHistory)
	p.opts.Store = nil
	p.must(p.FinishRecovery(t.Context()))
	p.opts.Store = p.objects
	p.must(p.FinishRecovery(t.Context()))
	if end := p.Offsets(p.log).End; end != 3 {
		t.Errorf("the copies end at %d, want 3", end)
	}
	p.addHistory()
}
