package simulation

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/internal/testkit/memorystore"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// operators is a history in which people clone a cluster, bring backups back, rehearse and restore, with one object store for all.
// The store loses objects, is emptied, fails, and ends lists early. The promises are:
//
//   - No site deletes a local record that the store lacks.
//   - No site deletes the last copy of a record that a protected site keeps.
//   - A consumer gets the records of its own site, and passes over none unless an operator has accepted that.
//   - A restore takes a complete snapshot if there is one.
//
// A step of one site can run in the middle of a step of another, between two calls of the store.
type operators struct {
	world *world
	made  map[string]int // events by kind

	sites     []*site // those that run
	started   int
	backups   []siteState
	localSize int64 // local.retention.bytes

	store     *memorystore.Store
	copies    map[int]int          // by record: the objects that have it
	writers   map[string]siteState // by the result of snapshotOf: the records of the site that has written it
	listLimit int                  // lists end after so many objects; 0 is no limit
	isCalm    bool                 // the store has no more faults

	// broken is a violation that a goroutine of a manager has met. It cannot end the history itself.
	broken string

	produced  int
	timestamp int64
}

const operatorMinutes = 90

// RunOperators simulates the history of operators with a seed. trace, if not nil, gets a line for everything that happens.
func RunOperators(seed uint64, trace func(line string)) (result Result) {
	w := &world{rand: rand.New(rand.NewPCG(seed, 63)), trace: trace}
	o := &operators{world: w, made: map[string]int{}, store: memorystore.New(), copies: map[int]int{}, writers: map[string]siteState{},
		localSize: w.rand.Int64N(3) * 1000, timestamp: epoch.UnixMilli()}
	defer func() {
		result = Result{Seed: seed, Digest: w.digest, Time: w.now, Faults: o.made, Committed: o.produced}
		if broken := recover(); broken != nil {
			v, ok := broken.(violation)
			if !ok {
				panic(fmt.Sprintf("seed %d: %v", seed, broken))
			}
			result.Violation = v.text
		}
	}()
	first := o.start(firstState())
	first.isWhole = true
	for minute := range operatorMinutes {
		if minute > 2 && w.chance(6) {
			o.act()
		}
		o.passMinute(true)
	}
	o.finish()
	return result
}

func (o *operators) must(err error) {
	if err != nil {
		o.world.fail("%v", err)
	}
}

func (o *operators) failIfBroken() {
	if o.broken != "" {
		o.world.fail("%s", o.broken)
	}
}

func (o *operators) anySite() *site { return o.sites[o.world.rand.IntN(len(o.sites))] }

func (o *operators) stop(s *site) {
	o.sites = slices.DeleteFunc(o.sites, func(other *site) bool { return other == s })
	o.world.logf("site %d stops", s.number)
}

func (o *operators) passMinute(withClients bool) {
	o.world.now += time.Minute
	for _, i := range o.world.rand.Perm(len(o.sites)) {
		s, m := o.sites[i], o.sites[i].manager
		if withClients && !o.world.chance(4) {
			s.produce()
		}
		for _, pass := range []func(context.Context) (bool, error){m.UploadOnce, m.TrimLeadersOnce, m.FreeDiskOnce,
			m.MaintainOnce, m.WriteMetadataSnapshot, m.CollectGarbage} {
			s.run(pass)
		}
		if !s.isProtected && m.Status(context.Background()).State == "owned" {
			s.isProtected = true
		}
		if withClients && o.world.chance(15) {
			s.consume()
		}
	}
}

// act does one thing that an operator, a client or the store does.
func (o *operators) act() {
	s := o.anySite()
	actions := []struct {
		name string
		do   func()
	}{
		{"backup", func() { o.backups = append(o.backups, s.save()) }},
		{"clone", func() { o.start(s.save()) }},
		{"restart", func() { o.replace(s, s.save(), false) }},
		{"backup comes back", func() { o.replace(s, o.anyBackup(s), o.world.chance(2)) }},
		{"old metadata comes back", func() { o.recoverMetadata(s) }},
		{"drill with recover", func() { o.start(o.anyBackup(s)).apply(o.recovery()) }},
		{"drill with restore", func() { o.restore(true) }},
		{"restore", func() { o.restore(false) }},
		{"take-over", func() { o.takeOver(s) }},
		{"take-over", func() { o.takeOver(s) }},
		{"accept-loss", func() { o.acceptLosses(s) }},
		{"DeleteRecords", s.deleteRecords},
		{"unclean election", s.electShortReplica},
		{"follower", s.followLeader},
		{"lost object", o.loseObject},
		{"emptied store", o.emptyStore},
		{"lists end early", func() { o.listLimit = o.world.rand.IntN(3) * (1 + o.world.rand.IntN(10)) }},
		{"late bucket", func() { o.checkLateBucket(s) }},
	}
	action := actions[o.world.rand.IntN(len(actions))]
	o.world.logf("%s, with site %d", action.name, s.number)
	o.made[action.name]++
	action.do()
	if len(o.sites) > 3 {
		o.stop(o.anySite())
	}
}

func (o *operators) anyBackup(fallback *site) siteState {
	if len(o.backups) == 0 {
		return fallback.save()
	}
	return o.backups[o.world.rand.IntN(len(o.backups))]
}

func (o *operators) recovery() metadata.Record {
	o.started++
	return &metadata.RecoveryRecord{ID: protocol.UUID{2, byte(o.started), byte(o.started >> 8)}}
}

// replace stops a site, and starts one from other disks.
func (o *operators) replace(old *site, from siteState, isRecovered bool) {
	o.stop(old)
	s := o.start(from)
	if from.image == old.image && !isRecovered {
		s.isProtected, s.isWhole = old.isProtected, old.isWhole
	}
	if isRecovered {
		s.apply(o.recovery())
	}
}

// recoverMetadata gives a site the metadata that it had some minutes before. The disk with the records is whole.
func (o *operators) recoverMetadata(s *site) {
	old := s.image
	for range o.world.rand.IntN(15) {
		o.passMinute(true)
	}
	state := s.save()
	state.image = old
	o.replace(s, state, true)
}

// displaceAllBut notes that an operator has named an owner, which may be nil so far.
func (o *operators) displaceAllBut(owner *site) {
	for _, s := range o.sites {
		if s != owner {
			s.isProtected, s.isWhole = false, false
		}
	}
}

func (o *operators) takeOver(s *site) {
	before := s.image.BucketOwnership().Generation
	err := s.manager.TakeOver(context.Background(), adminapi.RemoteTakeOver{Force: true, LeaveOutNewer: true})
	o.world.logf("site %d takes the store over: %v", s.number, err)
	if s.image.BucketOwnership().Generation != before {
		o.displaceAllBut(s)
	}
}

func (o *operators) acceptLosses(s *site) {
	for _, lost := range s.remote().Lost {
		o.must(s.manager.AcceptLoss(context.Background(), adminapi.RemoteLoss{Topic: topicName, OffsetRange: lost}))
		o.made["accepted loss"]++
	}
}

func (o *operators) restorer(store objectstore.Store) tiering.Restorer {
	return tiering.Restorer{ObjectStore: store, Rand: rand.NewPCG(o.world.rand.Uint64(), 0).Uint64}
}

// restore starts a site from the store alone.
func (o *operators) restore(isDrill bool) {
	ctx, r := context.Background(), o.restorer(o.store)
	contents, err := r.Inspect(ctx)
	if err != nil {
		return
	}
	source := o.writers[snapshotOf(contents.Image)]
	before := maps.Clone(o.store.Objects)
	if isDrill {
		contents, err = r.ForDrill(ctx, contents)
	} else {
		contents, err = r.TakeOver(ctx)
		o.displaceAllBut(nil)
	}
	o.must(err)
	if isDrill && len(before) != len(o.store.Objects) {
		o.world.fail("a drill has changed the store")
	}
	remote := contents.Image.RemoteLog(sitePartition)
	state := siteState{image: contents.Image, records: source.records[:remote.NextOffset()], deletable: remote.StartOffset}
	o.writers[snapshotOf(contents.Image)] = state
	o.start(state)
}

// snapshotOf names the state of the bucket in an image. No two sites have the same name for different records.
func snapshotOf(image *metadata.Image) string {
	b := image.BucketOwnership()
	token, _ := b.TokenOf(b.Revision)
	return fmt.Sprint(b.Generation, b.Revision, token)
}

// checkLateBucket plans a restore from a copy of the bucket whose objects are some minutes older than its snapshots.
func (o *operators) checkLateBucket(s *site) {
	late := &memorystore.Store{Objects: maps.Clone(o.store.Objects)}
	ctx, r := context.Background(), o.restorer(late)
	complete, err := r.Inspect(ctx)
	if err != nil || len(complete.Missing) > 0 || complete.Incomplete != "" || len(o.sites) > 1 || s.ahead != 0 || complete.Time.After(s.clock()) {
		return
	}
	for range 3 {
		o.passMinute(true)
	}
	for key, body := range o.store.Objects {
		if !strings.HasPrefix(key, "v1/data/") {
			late.Objects[key] = body
		}
	}
	contents, err := r.Inspect(ctx)
	o.must(err)
	if len(contents.Missing) > 0 {
		o.world.fail("a restore takes a snapshot that lacks %v, although an older one is complete", contents.Missing)
	}
}

func (o *operators) remove(key string) {
	for _, record := range recordsInObject(o.store.Objects[key]) {
		o.copies[record]--
	}
	delete(o.store.Objects, key)
}

func (o *operators) noteLoss() {
	for _, s := range o.sites {
		s.isWhole = false
	}
}

func (o *operators) loseObject() {
	if listed := o.store.List("v1/data/"); len(listed) > 0 {
		o.remove(listed[o.world.rand.IntN(len(listed))].Key)
		o.noteLoss()
	}
}

// emptyStore is followed by the operator's command for one site. The others are stopped, because nothing distinguishes them any more.
func (o *operators) emptyStore() {
	for _, object := range o.store.List("") {
		o.remove(object.Key)
	}
	o.noteLoss()
	for range o.world.rand.IntN(5) {
		o.passMinute(true)
	}
	o.sites, o.backups = []*site{o.anySite()}, nil
	o.takeOver(o.sites[0])
}

// finish names one site as the owner. Then it serves each record, or reports it as lost.
func (o *operators) finish() {
	o.isCalm, o.listLimit = true, 0
	s := o.anySite()
	if s.image.BucketOwnership().State == metadata.BucketReadOnly {
		return
	}
	o.sites = []*site{s}
	o.takeOver(s)
	for range 25 {
		o.passMinute(false)
	}
	if lost := s.remote().Lost; s.isWhole && len(lost) > 0 {
		o.world.fail("site %d has lost %v", s.number, lost)
	}
	o.acceptLosses(s)
	time.Sleep(time.Minute) // the cache forgets its failures
	s.consume()
	if stop := s.consume(); stop != int64(len(s.records)) {
		o.world.fail("a consumer of site %d stops at offset %d, which is not reported as lost", s.number, stop)
	}
}

// siteStore is the store as one site calls it.
type siteStore struct{ site *site }

// stepKey marks the context of a step. The downloads of consumers lack it, and meet no faults.
type stepKey struct{}

// enter begins a call of the store. Another site may take a step first, and the call may fail.
func (s siteStore) enter(ctx context.Context) error {
	o := s.site.ops
	if ctx.Value(stepKey{}) == nil || o.isCalm {
		return nil
	}
	if other := o.anySite(); !other.isBusy && o.world.chance(8) {
		o.made["step within a step"]++
		other.step()
	}
	if o.world.chance(100) {
		return errNoResponse
	}
	return nil
}

func (s siteStore) Put(ctx context.Context, key string, body []byte) error {
	if err := s.enter(ctx); err != nil {
		return err
	}
	o := s.site.ops
	o.world.logf("site %d puts %s", s.site.number, key)
	for _, record := range recordsInObject(body) {
		o.copies[record]++
	}
	if strings.HasPrefix(key, "v1/state/") {
		o.writers[snapshotOf(s.site.image)] = siteState{records: slices.Clone(s.site.records)}
	}
	return o.store.Put(ctx, key, body)
}

func (s siteStore) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	if err := s.enter(ctx); err != nil {
		return err
	}
	return s.site.ops.store.Read(ctx, key, pos, dst)
}

func (s siteStore) Scan(ctx context.Context, prefix string, visit func(objectstore.Object) error) error {
	if err := s.enter(ctx); err != nil {
		return err
	}
	o := s.site.ops
	listed := o.store.List(prefix)
	// The limit counts deleted names too, and no claim is ever deleted.
	if o.listLimit > 0 && prefix != "v1/owner/" {
		listed = listed[:min(len(listed), o.listLimit)]
	}
	return visitAll(listed, visit)
}

func (s siteStore) Delete(ctx context.Context, key string) error {
	if err := s.enter(ctx); err != nil {
		return err
	}
	o := s.site.ops
	o.world.logf("site %d deletes %s", s.site.number, key)
	o.made["deleted object"]++
	records := recordsInObject(o.store.Objects[key])
	o.remove(key)
	for _, victim := range o.sites {
		for _, record := range records {
			offset := int64(slices.Index(victim.records, record))
			isLast := o.copies[record] == 0 && offset >= 0 && offset < victim.log.LocalStartOffset()
			if victim.isProtected && isLast && victim.keeps(offset) {
				o.broken = fmt.Sprintf("site %d deletes the last copy of offset %d of site %d", s.site.number, offset, victim.number)
			}
		}
	}
	return nil
}
