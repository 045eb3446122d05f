package admin

import (
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Clients cannot change [metadata.UsedScramSeedsKey]. Without its value, the next start of a broker would create a deleted
// user again.

var errUsedSeeds = protocol.Errorf(protocol.ErrInvalidRequest, "Only brokers change %s.", metadata.UsedScramSeedsKey)

// rejectUsedSeedsChange returns an error if an alteration names the key.
func rejectUsedSeedsChange(a metadata.ConfigAlteration) error {
	if slices.ContainsFunc(a.Changes, func(c metadata.ConfigChange) bool { return c.Name == metadata.UsedScramSeedsKey }) {
		return errUsedSeeds
	}
	return nil
}

// keepUsedSeeds adds the key's present value to a replacement that leaves it out. It returns an error if the replacement has
// another value.
func keepUsedSeeds(image *metadata.Image, a *metadata.ConfigReplacement) error {
	value, isSet := image.Config(a.Resource.Type, a.Resource.Name)[metadata.UsedScramSeedsKey]
	i := slices.IndexFunc(a.Entries, func(e metadata.ConfigEntry) bool { return e.Name == metadata.UsedScramSeedsKey })
	switch {
	case i >= 0 && (!isSet || a.Entries[i].Value == nil || *a.Entries[i].Value != value):
		return errUsedSeeds
	case i < 0 && isSet:
		a.Entries = append(a.Entries, metadata.ConfigEntry{Name: metadata.UsedScramSeedsKey, Value: &value})
	}
	return nil
}
