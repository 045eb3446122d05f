package replica

import "testing"

// Clients choose their producer ids.
func TestOnlyTheOldestRejectionsAreForgotten(t *testing.T) {
	var r rejectedBatches
	for id := range int64(2*maxRecentRejections + 1) {
		r.put(rejectedKey{producerID: id}, int32(id))
	}
	if got := r.take(rejectedKey{producerID: maxRecentRejections - 1}, rejectedKey{producerID: maxRecentRejections}); len(got) != 1 {
		t.Errorf("the sequences %v are remembered", got)
	}
}
