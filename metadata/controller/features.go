package controller

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// UpdateFeatures changes finalized feature levels; see metadata.Store. If one update is rejected, all are. nodes is
// needed only for an update of [metadata.LevelFeature].
func (c *Controller) UpdateFeatures(m *metadata.Image, updates []metadata.FeatureUpdate, nodes []metadata.NodeLevel,
	validateOnly bool) ([]metadata.Record, []metadata.FeatureResult) {
	var records []metadata.Record
	results := make([]metadata.FeatureResult, len(updates))
	var rejected error // the first error, which names its feature; the valid updates get it too
	for i, u := range updates {
		results[i].Name = u.Name
		if reason := c.featureRejectionReason(m, u, nodes); reason != "" {
			results[i].Err = protocol.Errorf(protocol.ErrInvalidUpdateVersion, "%s", reason)
			rejected = cmp.Or(rejected, results[i].Err)
			continue
		}
		if m.Feature(u.Name) != u.Level {
			records = append(records, &metadata.FeatureRecord{Name: u.Name, Level: u.Level})
		}
	}
	if rejected != nil {
		for i := range results {
			results[i].Err = cmp.Or(results[i].Err, rejected)
		}
		return nil, results
	}
	if validateOnly {
		return nil, results
	}
	return withoutStaleEligible(m, records), results
}

// featureRejectionReason returns the reason to reject an update, or "" if it is allowed.
func (c *Controller) featureRejectionReason(m *metadata.Image, u metadata.FeatureUpdate, nodes []metadata.NodeLevel) string {
	if reason := c.invalidLevelReason(m, u, nodes); reason != "" {
		return fmt.Sprintf("Invalid update version %d for feature %s. %s", u.Level, u.Name, reason)
	}
	current := m.Feature(u.Name)
	if u.Name != metadataVersion || !slices.ContainsFunc(levelsWithNewRecords, func(level int16) bool { return u.Level < level && level <= current }) {
		return ""
	}
	why := "Refusing to perform the requested downgrade because it might delete metadata information."
	if u.Upgrade == metadata.FeatureUnsafeDowngrade {
		why = "Unsafe metadata downgrade is not supported in this version."
	}
	return fmt.Sprintf("Unsupported metadata.version downgrade from %d to %d. %s", current, u.Level, why)
}

// Features whose levels cannot be lowered freely, as in Apache Kafka.
const (
	metadataVersion = "metadata.version"
	kraftVersion    = "kraft.version"
)

// levelsWithNewRecords are the levels of metadata.version that changed Apache Kafka's metadata records. A downgrade that
// goes below one of them is rejected.
var levelsWithNewRecords = []int16{7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33}

func (c *Controller) invalidLevelReason(m *metadata.Image, u metadata.FeatureUpdate, nodes []metadata.NodeLevel) string {
	current := m.Feature(u.Name)
	switch {
	case u.Upgrade < metadata.FeatureUpgradeOnly || u.Upgrade > metadata.FeatureUnsafeDowngrade:
		return "The controller does not support the given upgrade type."
	case u.Level < 0:
		return "A feature version cannot be less than 0."
	case u.Name == metadata.LevelFeature:
		return levelRejectionReason(m, u, nodes)
	}
	if u.Level == 0 && current == 0 && !slices.ContainsFunc(c.opts.Features, func(f metadata.FeatureRange) bool { return f.Name == u.Name }) {
		return fmt.Sprintf("Feature %s not found.", u.Name)
	}
	if reason := unsupportedLevelReason("Local controller", fmt.Sprint(c.opts.LocalBroker), c.opts.Features, u); reason != "" {
		return reason
	}
	for _, b := range m.Brokers() {
		if reason := unsupportedLevelReason("Broker", brokerName(b.ID), b.Features, u); reason != "" {
			return reason
		}
	}
	switch {
	case u.Level < current && u.Name == kraftVersion:
		return "Can't downgrade the version of this feature."
	case u.Level < current && u.Upgrade == metadata.FeatureUpgradeOnly:
		return "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade."
	case u.Level > current && u.Upgrade != metadata.FeatureUpgradeOnly:
		return "Can't downgrade to a newer version."
	}
	return ""
}

func unsupportedLevelReason(kind, id string, ranges []metadata.FeatureRange, u metadata.FeatureUpdate) string {
	for _, f := range ranges {
		if f.Name != u.Name {
			continue
		}
		if (u.Level == 0 && f.Min <= 1) || (f.Min <= u.Level && u.Level <= f.Max) {
			return ""
		}
		return fmt.Sprintf("%s %s only supports versions %d-%d", kind, id, f.Min, f.Max)
	}
	if u.Level == 0 {
		return ""
	}
	return fmt.Sprintf("%s %s does not support this feature.", kind, id)
}
