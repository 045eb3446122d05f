package security

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A seed is an entry of barnabas.scram.users. The cluster-wide setting [metadata.UsedScramSeedsKey] lists seedNoteFormat and
// the ids of the seeds that have been used. The list only grows. Package node keeps a list of the same form for the
// entries of barnabas.apply.files.

const (
	// seedNoteFormat is in the list before the first credential is created. So a cluster that has credentials and no list
	// got none of them from a broker that keeps the list.
	seedNoteFormat = "v1"
	// MaxSeeds keeps the list within the 32,767 bytes that Kafka allows for the value of a setting.
	MaxSeeds = 3000
)

// seedID identifies a seed by mechanism and user. It does not depend on the password, because clients can read the list.
func seedID(u auth.ScramUser) string { return SeedID(u.Hash.Mechanism() + " " + u.Name) }

// SeedID returns the id under which a list notes the seed with the given name.
func SeedID(name string) string {
	sum := sha256.Sum256([]byte(name))
	return base64.RawURLEncoding.EncodeToString(sum[:6])
}

func seedIDs(seeds []auth.ScramUser) (ids []string) {
	for _, u := range seeds {
		ids = append(ids, seedID(u))
	}
	return ids
}

// UsedSeeds returns the items of the list with the given key.
func UsedSeeds(image *metadata.Image, key string) []string {
	return config.SplitCSV(image.Config(metadata.BrokerResource, "")[key])
}

// NoSeedUsedRecord returns the record that begins the list in a cluster that is founded with users. Without it, those users would
// make all seeds count as used.
func NoSeedUsedRecord() metadata.Record {
	return &metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.BrokerResource}, Name: metadata.UsedScramSeedsKey, Value: new(seedNoteFormat)}
}

// initialUsedSeeds returns the items with which the list begins, or nil if the cluster has a list. If the cluster has users
// that are not seeds, an administrator has worked on it before the list existed and may have deleted a seed's user. All
// seeds then count as used.
func initialUsedSeeds(image *metadata.Image, seeds []auth.ScramUser) []string {
	if len(UsedSeeds(image, metadata.UsedScramSeedsKey)) > 0 {
		return nil
	}
	for c := range image.ScramCredentials() {
		if !slices.ContainsFunc(seeds, func(u auth.ScramUser) bool { return u.Name == c.User }) {
			return append([]string{seedNoteFormat}, seedIDs(seeds)...)
		}
	}
	return []string{seedNoteFormat}
}

// NoteUsedSeeds adds items to the list with the given key. It sends no command if the list has them all.
func NoteUsedSeeds(ctx context.Context, store metadata.Store, key string, items []string) error {
	err := retryCommand(ctx, func() error {
		used := UsedSeeds(store.Image(), key)
		missing := slices.DeleteFunc(slices.Clone(items), func(item string) bool { return slices.Contains(used, item) })
		if len(missing) == 0 {
			return nil
		}
		results, err := store.IncrementalAlterConfigs(ctx, metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
			Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
			Changes:  []metadata.ConfigChange{{Name: key, Op: metadata.ConfigAppend, Value: new(strings.Join(missing, ","))}},
		}}})
		if err != nil {
			return err
		}
		return results[0].Err
	})
	if err != nil {
		return fmt.Errorf("note the used entries in the cluster-wide setting %s: %w", key, err)
	}
	return nil
}
