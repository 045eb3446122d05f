package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A claim says which cluster writes to a store. Its key is the generation, [metadata.BucketOwnership.Claim] and a random number. Its
// content is the keys of the objects that the generation has inherited, one in each line. No claim is ever deleted.
const (
	ownerPrefix = "v1/owner/"
	claimFormat = ownerPrefix + "%08x-%016x-%016x"
)

var (
	errTakenOver = errors.New("another cluster has taken the object store over, so this one copies and deletes nothing there: " +
		"move the clients to the other cluster")
	errForeignStore = errors.New("another cluster has used this object store, and nothing in it is touched: choose another prefix in " +
		"barnabas.remote.storage.url, or bring that cluster back with `barnabas cluster restore`")
	errOtherStore = errors.New("this is not the object store that the cluster has claimed: give all brokers the same one, " +
		"and copy all objects if it is to be another")
	errKeyNotInUse = errors.New("this node has a key that the cluster does not use yet, and writes nothing in clear to the object store: " +
		"give all nodes the key, and see `barnabas key status`")
)

type claim struct {
	objectstore.Object
	generation int32
	id         int64
}

func (c claim) isOf(b metadata.BucketOwnership) bool {
	return c.generation == b.Generation && c.id == b.Claim
}

// hasRival reports whether another cluster has claimed the generation of b, or a later one.
func hasRival(claims []claim, b metadata.BucketOwnership) bool {
	return slices.ContainsFunc(claims, func(c claim) bool { return c.generation >= b.Generation && !c.isOf(b) })
}

// listClaims returns the claims in the order of their generations.
func listClaims(ctx context.Context, store objectstore.Store) (claims []claim, err error) {
	objects, err := store.List(ctx, ownerPrefix)
	for _, o := range objects {
		c, random := claim{Object: o}, uint64(0)
		if fmt.Sscanf(o.Key, claimFormat, &c.generation, &c.id, &random); o.Key == fmt.Sprintf(claimFormat, c.generation, c.id, random) {
			claims = append(claims, c)
		}
	}
	return claims, err
}

// writeClaim claims the generation of b for a cluster with the copies of image, and then looks for a rival. Of two clusters that do
// so at the same time, at least one sees the other.
func writeClaim(ctx context.Context, store objectstore.Store, b metadata.BucketOwnership, image *metadata.Image, random uint64) error {
	var inherited []string
	for l := range image.RemoteLogs() {
		for _, c := range l.Segments {
			if c.ID.Generation < b.Generation {
				inherited = append(inherited, ObjectName(l.PartitionID, c))
			}
		}
	}
	slices.Sort(inherited)
	if err := putAndReadBack(ctx, store, fmt.Sprintf(claimFormat, b.Generation, b.Claim, random), []byte(strings.Join(inherited, "\n")+"\n")); err != nil {
		return err
	}
	claims, err := listClaims(ctx, store)
	if hasRival(claims, b) {
		return errTakenOver
	}
	return err
}

// checkOwnership returns an error unless this broker's store is the one that the cluster has claimed, and no other cluster has
// taken it over. It claims a store that no cluster has used. All writes come after it.
func (m *Manager) checkOwnership(ctx context.Context) error {
	if m.opts.OperatorKeys != nil && m.image.Load().OperatorKey() == "" {
		return errKeyNotInUse
	}
	for {
		// The controller's answer brings a broker that was behind up to date.
		if err := m.tryOwnership(ctx); !errors.Is(err, protocol.ErrInvalidUpdateVersion) {
			return err
		}
	}
}

func (m *Manager) tryOwnership(ctx context.Context) error {
	claims, err := listClaims(ctx, m.opts.Store)
	image := m.image.Load()
	b := image.BucketOwnership()
	isListed := slices.ContainsFunc(claims, func(c claim) bool { return c.isOf(b) })
	isOfOther := !b.IsClaimed && !isListed && b.Claimer != m.opts.NodeID
	switch {
	case err != nil:
		return err
	case hasRival(claims, b) && isListed:
		return errTakenOver
	case hasRival(claims, b):
		return errForeignStore
	case b.IsClaimed && !isListed:
		// A store that does not sync may have lost the claim. A checkpoint proves that it is the same store.
		checkpoints, err := listCheckpoints(ctx, m.opts.Store)
		if err == nil && !slices.ContainsFunc(checkpoints, func(c checkpointName) bool { return c.isOf(b) }) {
			err = fmt.Errorf("%w. It lacks %s%08x-%016x-*", errOtherStore, ownerPrefix, b.Generation, b.Claim)
		}
		if err != nil {
			return err
		}
	case b.Generation == 0 || b.Recovery != image.Recovery() || isOfOther && !image.IsAlive(b.Claimer):
		// Recovered metadata may have forgotten copies. As objects of an older generation, they are safe from the sweep.
		b = metadata.BucketOwnership{Revision: b.Revision + 1, Generation: b.Generation + 1, Claim: int64(m.opts.Rand() >> 1), Claimer: m.opts.NodeID,
			Recovery: image.Recovery(), Restored: b.Restored}
		if err := m.opts.Metadata.ChangeBucketOwnership(ctx, b); err != nil {
			return err
		}
	case isOfOther:
		return fmt.Errorf("broker %d has yet to claim the store", b.Claimer)
	case b.IsClaimed:
		return nil
	}
	if err := writeClaim(ctx, m.opts.Store, b, image, m.opts.Rand()); err != nil {
		return err
	}
	b.Revision, b.IsClaimed = b.Revision+1, true
	return m.opts.Metadata.ChangeBucketOwnership(ctx, b)
}

// changeBucket applies change to the newest state of the bucket.
func (m *Manager) changeBucket(ctx context.Context, change func(*metadata.BucketOwnership)) error {
	for {
		b := m.image.Load().BucketOwnership()
		change(&b)
		b.Revision++
		if err := m.opts.Metadata.ChangeBucketOwnership(ctx, b); !errors.Is(err, protocol.ErrInvalidUpdateVersion) {
			return err
		}
	}
}
