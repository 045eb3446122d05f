package tiering

import (
	"flag"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

var lossHistories = flag.Int("loss-histories", 8, "how many histories TestRecordsOutliveTheLossOfAnyObjects tries")

// loseCheckpoints deletes all metadata snapshots but the newest.
func (p *tieredPartition) loseCheckpoints() {
	for _, o := range p.objects.list(statePrefix)[1:] {
		delete(p.objects.all, o.Key)
	}
}

// uploadSuperseded uploads a record without a commit. An unclean election then gives its offset to another record.
func (p *tieredPartition) uploadSuperseded() {
	end := p.log.LogEndOffset()
	p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Value: []byte("superseded")})
	u, err := p.newUploader(p.t.Context(), ordersID)
	p.must(err)
	_, err = u.uploadAgain(p.t.Context(), p.log, end, end+1, 1)
	p.must(err)
	epoch := p.log.LeaderEpoch()
	p.must(p.log.BecomeFollower(epoch))
	p.must(p.log.TruncateFullyAndStartAt(end, epoch))
	p.elect()
}

// committedBatches returns each batch that a reader of committed records gets, by its offset. The batch of an aborted transaction
// is "aborted". Each producer has one transaction.
func (p *tieredPartition) committedBatches() map[int64]string {
	p.t.Helper()
	p.emptyCaches()
	defer p.running.Wait()
	all := map[int64]string{}
	for offset := p.log.LogStartOffset(); offset < p.log.HighWatermark(); {
		data, err := p.log.ReadForClient(offset, 1, log.UpToLastStable, true, "reader")
		if log.AwaitPending(p.t.Context(), err) {
			continue
		}
		p.must(err)
		if data.Region.Size() == 0 {
			break
		}
		batch, err := data.Region.AppendOpened(nil)
		data.Region.Release()
		p.must(err)
		h, err := protocol.ParseBatch(batch)
		p.must(err)
		if !log.IsLossBatch(&h) {
			all[h.BaseOffset] = string(batch)
		}
		if slices.ContainsFunc(data.AbortedTransactions, func(t log.AbortedTransaction) bool { return t.ProducerID == h.ProducerID }) {
			all[h.BaseOffset] = "aborted"
		}
		offset = data.NextOffset
	}
	return all
}

// Any objects disappear, checkpoints too, or the bucket goes back in time. The store also has uploads of superseded records, the
// segments of deleted ones, and transactions that span segments.
func TestRecordsOutliveTheLossOfAnyObjects(t *testing.T) {
	for range *lossHistories {
		seed := rand.Uint64()
		t.Log("seed", seed)
		r := rand.New(rand.NewPCG(seed, 0))
		p := newTieredPartition(t, r.IntN(2) == 0)
		var earlier map[string][]byte
		for round := range 4 {
			producer := protocol.Producer{ID: int64(round)}
			p.append(protocol.BatchOptions{Producer: &producer, Transactional: true}, protocol.Record{Timestamp: p.now.UnixMilli()})
			p.produceSegment()
			p.endTransaction(producer, r.IntN(2) == 0)
			p.offloadSegments(3 + r.IntN(8))
			if round == 2 {
				earlier = maps.Clone(p.objects.all)
			}
			p.uploadSuperseded()
		}
		p.offloadSegments(1)
		start := r.Int64N(4)
		p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: start})
		truth, segments := p.committedBatches(), map[string]*metadata.RemoteObject{}
		p.must(Walk(t.Context(), p.objects, p.image.Load(), p.remote(), func(o *metadata.RemoteObject) error {
			if !o.IsManifest() {
				segments[ObjectKey(ordersID, o)] = o
			}
			return nil
		}))

		goesBack, share := r.IntN(3) == 0, 2+r.IntN(6)
		newest := p.objects.list(statePrefix)[0].Key
		for _, key := range slices.Sorted(maps.Keys(p.objects.all)) {
			isLost := r.IntN(share) == 0 || (segments[key] == nil && r.IntN(2) == 0)
			if goesBack {
				isLost = earlier[key] == nil
			}
			if isLost && key != newest && !strings.HasPrefix(key, ownerPrefix) {
				delete(p.objects.all, key)
				delete(segments, key)
			}
		}
		p.checkNow()
		for _, lost := range p.remote().Lost {
			p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: lost}))
		}
		_, err := p.sweep()
		p.must(err)

		got := p.committedBatches()
		for offset, batch := range got {
			if batch != truth[offset] {
				t.Fatalf("offset %d has %q, and had %q", offset, batch, truth[offset])
			}
		}
		for key, o := range segments {
			for offset := max(start, o.BaseOffset); offset < o.EndOffset; offset++ {
				if got[offset] == "" {
					t.Fatalf("offset %d is lost, although the store had %s", offset, key)
				}
			}
		}
	}
}

func TestRestoreRebuildsAManifestFromItsSegments(t *testing.T) {
	p := newTieredPartition(t, true)
	p.offloadSegments(12)
	segments, _ := p.keys()
	p.loseCheckpoints()
	maps.DeleteFunc(p.objects.all, func(key string, _ []byte) bool {
		return strings.HasPrefix(key, dataPrefix) && !slices.Contains(segments, key)
	})
	size := p.remote().Size()
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	if restored := c.Image.RemoteLog(ordersID); len(c.Lost) > 0 || restored.Size() != size {
		t.Errorf("%v are lost, and %d of %d bytes come back", c.Lost, restored.Size(), size)
	}
}

// loseAllBut deletes all other objects, also claims and checkpoints.
func (p *tieredPartition) loseAllBut(keys []string) {
	maps.DeleteFunc(p.objects.all, func(key string, _ []byte) bool { return !slices.Contains(keys, key) })
}

// The second loss takes a manifest of the second generation, which lists segments of the first.
func TestSegmentsOutliveRepeatedLossesOfAllElse(t *testing.T) {
	p := newTieredPartition(t, true)
	want := p.offloadSegments(12)
	segments, _ := p.keys()
	for range 2 {
		p.loseAllBut(segments)
		p.must(p.TakeOver(t.Context(), adminapi.RemoteTakeOver{}))
		p.checkNow()
		p.wantRecords(slices.Concat(want...))
	}
}

// The store has lost the claim, but not the checkpoints. The operator takes it over before a broker has written the claim again.
func TestSegmentsOutliveANeedlessTakeover(t *testing.T) {
	p := newTieredPartition(t, true)
	want := p.offloadSegments(12)
	segments, _ := p.keys()
	maps.DeleteFunc(p.objects.all, func(key string, _ []byte) bool { return strings.HasPrefix(key, ownerPrefix) })
	for range 3 {
		p.must(p.TakeOver(t.Context(), adminapi.RemoteTakeOver{}))
		p.checkNow()
		p.wantRecords(slices.Concat(want...))
		p.loseAllBut(segments)
	}
}

// The leader remembers a segment that it has found missing or damaged. The operator puts it back, but its manifest is gone by then.
func TestSegmentThatIsPutBackOutlivesItsManifest(t *testing.T) {
	for name, spoil := range map[string]func(objects map[string][]byte, key string){
		"missing": func(objects map[string][]byte, key string) { delete(objects, key) },
		"damaged": func(objects map[string][]byte, key string) { objects[key][0] ^= 1 },
	} {
		t.Run(name, func(t *testing.T) {
			p := newTieredPartition(t, true)
			checkAll := func() {
				p.now = p.now.Add(p.opts.Settings().CheckInterval)
				p.checkNow()
			}
			want := p.offloadSegments(12)
			segments, manifests := p.keys()
			intact := slices.Clone(p.objects.all[segments[1]])
			spoil(p.objects.all, segments[1])
			p.emptyCaches()
			if _, err := p.readAll(1 << 20); err == nil {
				t.Fatal("a consumer reads the segment")
			}
			checkAll()
			lost := p.remote().Lost

			p.loseCheckpoints()
			for _, key := range manifests {
				delete(p.objects.all, key)
			}
			checkAll()
			if now := p.remote().Lost; len(lost) != 1 || !slices.Equal(now, lost) {
				t.Fatalf("%v were lost with the manifest, and %v are without it", lost, now)
			}

			p.objects.all[segments[1]] = intact
			checkAll()
			if now := p.remote().Lost; len(now) > 0 {
				t.Fatalf("%v stay lost", now)
			}
			p.wantRecords(slices.Concat(want...))
		})
	}
}

func TestLossDuringARebuildIsSearchedBeforeItIsReported(t *testing.T) {
	p := newTieredPartition(t, false)
	want := p.offloadSegments(12)
	for range minMerged {
		p.produce(1, 10)
		want = append(want, p.readLastBatch())
		p.offload()
	}
	p.must(p.passMinutes(3))
	segments, manifests := p.keys()
	delete(p.objects.all, manifests[0])
	p.objects.afterPut = func() { delete(p.objects.all, segments[11]) } // a merged one
	p.requestCheck(ordersID)
	for range 3 {
		p.passMinute()
		if lost := p.remote().Lost; len(lost) > 0 {
			t.Fatalf("%v are reported as lost", lost)
		}
	}
	p.wantRecords(slices.Concat(want...))
}

func TestAbortedTransactionInAnAcceptedLossHidesNoLaterRecord(t *testing.T) {
	p := newTieredPartition(t, false)
	for i, value := range []string{"aborted", "committed"} {
		producer := protocol.Producer{ID: 1, BaseSequence: int32(i)}
		p.append(protocol.BatchOptions{Producer: &producer, Transactional: true}, protocol.Record{Timestamp: p.now.UnixMilli(), Value: []byte(value)})
		p.endTransaction(producer, value == "committed")
	}
	p.offload()
	p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, Accepted: []metadata.OffsetRange{{From: 0, To: 2}}})
	if got := p.readCommitted(); !slices.Equal(got, []string{"committed"}) {
		t.Errorf("a consumer gets %q", got)
	}
}

func TestAncestorsShareOnlyWhatTheyHavePassedOn(t *testing.T) {
	upTo := func(end int64) map[metadata.PartitionID]int64 { return map[metadata.PartitionID]int64{ordersID: end} }
	for name, tt := range map[string]struct {
		heirs []heir
		want  int64
	}{
		"no ancestor":                  {[]heir{{ancestor: 2, keptClaim: true}}, 0},
		"a lost claim after a fork":    {[]heir{{ancestor: 1}}, 0},
		"a lost claim without a fork":  {[]heir{{ancestor: 1, keptClaim: true}}, math.MaxInt64},
		"a claim without a fork":       {[]heir{{ancestor: 1, ends: upTo(7), keptClaim: true}}, 7},
		"a later heir has taken fewer": {[]heir{{ancestor: 2, ends: upTo(5)}, {ancestor: 1, ends: upTo(7)}}, 5},
	} {
		if got := sharedEnd(tt.heirs, ordersID, 1); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

func TestTakeoverKeepsTheClaimUnlessItMayFollowAFork(t *testing.T) {
	b := metadata.BucketOwnership{State: metadata.BucketClaimed, Generation: 3, Claim: 7, Revision: 5,
		Ancestors: []metadata.BucketOwner{{Generation: 1, Claim: 6}, {Generation: 2, Claim: 7}}}
	own := ownerOf(b)
	storeOf := func(c claim) storeView { return storeView{claims: []claim{c}} }
	snapshotOf := func(revision int64) storeView {
		return storeView{snapshots: []snapshotName{{owner: own, revision: revision}}}
	}
	for name, tt := range map[string]struct {
		facts  ownershipFacts
		isKept bool
	}{
		"an empty store":                   {isKept: true},
		"only its own checkpoint":          {ownershipFacts{store: snapshotOf(1)}, true},
		"only its own claim":               {ownershipFacts{store: storeOf(claim{owner: own}), expected: "lost"}, true},
		"only an ancestor":                 {ownershipFacts{store: storeOf(claim{owner: owner{2, 7}})}, true},
		"only an ancestor before a fork":   {ownershipFacts{store: storeOf(claim{owner: owner{1, 6}})}, true},
		"recovered metadata":               {facts: ownershipFacts{recovery: protocol.UUID{1}}},
		"the checkpoint of a twin":         {facts: ownershipFacts{store: snapshotOf(6)}},
		"a dispute":                        {facts: ownershipFacts{store: storeOf(claim{owner: own, isDispute: true})}},
		"a twin that has taken over first": {facts: ownershipFacts{store: storeOf(claim{owner: owner{4, 7}})}},
		"another cluster":                  {facts: ownershipFacts{store: storeOf(claim{owner: owner{1, 8}})}},
	} {
		tt.facts.bucket = b
		if isKept := continuesHistory(tt.facts); isKept != tt.isKept {
			t.Errorf("%s: whether the claim is kept is %t", name, isKept)
		}
	}
}
