package storage

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	metadataVersion = "metadata.version"
	kraftVersion    = "kraft.version"
	// firstReleaseLevel is the metadata.version of releases[0].
	firstReleaseLevel = 7
	// firstEligibleLevel is the lowest metadata.version that can have eligible leader replicas.
	firstEligibleLevel = 23
)

// releases are Apache Kafka's names for the levels of metadata.version.
var releases = []string{"3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1", "3.7-IV2",
	"3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
	"4.4-IV0", "4.4-IV1", "4.4-IV2"}

// featureDefaults has for each feature the metadata.version from which its levels 1, 2 and so on are the default.
var featureDefaults = []struct {
	name  string
	since []int16
}{
	{name: kraftVersion, since: []int16{21}},
	{name: "transaction.version", since: []int16{24, 24}},
	{name: "group.version", since: []int16{22}},
	{name: metadata.EligibleReplicasFeature, since: []int16{26}},
	{name: "share.version", since: []int16{28, 31}},
	{name: "streams.version", since: []int16{29}},
}

// featureLevels maps features to levels. It always has metadata.version.
type featureLevels map[string]int16

// levelsOfRelease returns the defaults of a release such as 4.3-IV0. 4.3 and 4.3.1 mean the last level of 4.3, and "" the newest.
func levelsOfRelease(release string) (featureLevels, error) {
	parts := strings.Split(release, ".")
	short := strings.Join(parts[:min(len(parts), 2)], ".")
	levels := featureLevels{}
	for i, name := range releases {
		if release == "" || name == short || strings.HasPrefix(name, short+"-") {
			levels[metadataVersion] = int16(firstReleaseLevel + i)
		}
	}
	if len(levels) == 0 {
		return nil, fmt.Errorf("--release-version %s is none of %s", release, strings.Join(releases, ", "))
	}
	for _, f := range featureDefaults {
		for _, since := range f.since {
			if since <= levels[metadataVersion] {
				levels[f.name]++
			}
		}
	}
	return levels, nil
}

// initialLevels returns the levels of a new cluster for --release-version and --feature.
func initialLevels(release string, features []string) (featureLevels, error) {
	chosen := featureLevels{}
	for _, text := range features {
		f, err := node.ParseFeatureLevel(text)
		if err != nil {
			return nil, fmt.Errorf("--feature: %w", err)
		}
		if _, isRepeated := chosen[f.Name]; isRepeated || (f.Name == metadataVersion && release != "") {
			return nil, fmt.Errorf("--feature: the level of %s is given twice", f.Name)
		}
		chosen[f.Name] = f.Level
	}
	if chosen[metadataVersion] != 0 {
		release = chosen.release()
	}
	levels, err := levelsOfRelease(release)
	if err != nil {
		return nil, err
	}
	delete(levels, kraftVersion) // as for Apache Kafka with voters in the configuration
	maps.Copy(levels, chosen)
	if levels[metadata.EligibleReplicasFeature] > 0 && levels[metadataVersion] < firstEligibleLevel {
		return nil, fmt.Errorf("--feature: %s needs %s %d or higher", metadata.EligibleReplicasFeature, metadataVersion, firstEligibleLevel)
	}
	return levels, nil
}

func (l featureLevels) release() string { return ReleaseOf(l[metadataVersion]) }

// String returns the levels in the form of [log.MetaProperties].
func (l featureLevels) String() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(l)) {
		pairs = append(pairs, fmt.Sprintf("%s=%d", name, l[name]))
	}
	return strings.Join(pairs, " ")
}

// ReleaseOf returns Apache Kafka's name for a level of metadata.version.
func ReleaseOf(level int16) string {
	if i := int(level) - firstReleaseLevel; i >= 0 && i < len(releases) {
		return releases[i]
	}
	return fmt.Sprint("UNKNOWN ", level)
}

// DefaultLevels returns the level of each feature in a release of Apache Kafka, also of those that are off.
func DefaultLevels(release string) (map[string]int16, error) {
	levels, err := levelsOfRelease(release)
	if err != nil {
		return nil, err
	}
	all := map[string]int16{metadataVersion: levels[metadataVersion]}
	for _, f := range featureDefaults {
		all[f.name] = levels[f.name]
	}
	return all, nil
}

// WriteVersionMapping prints the levels of a release, or of the newest one if release is empty.
func WriteVersionMapping(release string, stdout io.Writer) error {
	levels, err := levelsOfRelease(release)
	if err != nil {
		return err
	}
	if release == "" {
		release = levels.release()
	}
	fmt.Fprintf(stdout, "%s=%d (%s)\n", metadataVersion, levels[metadataVersion], release)
	for _, f := range featureDefaults {
		fmt.Fprintf(stdout, "%s=%d\n", f.name, levels[f.name])
	}
	return nil
}
