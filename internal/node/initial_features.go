package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// ParseFeatureLevel parses NAME=LEVEL. It rejects a feature or a level that this program does not support.
func ParseFeatureLevel(text string) (*metadata.FeatureRecord, error) {
	name, number, _ := strings.Cut(text, "=")
	var names []string
	for _, f := range broker.SupportedFeatures() {
		names = append(names, f.Name)
		if f.Name != strings.TrimSpace(name) {
			continue
		}
		level, err := strconv.ParseInt(strings.TrimSpace(number), 10, 16)
		if err != nil || int16(level) < f.Min || int16(level) > f.Max {
			return nil, fmt.Errorf("the level of %s must be from %d to %d, not %q", f.Name, f.Min, f.Max, number)
		}
		return &metadata.FeatureRecord{Name: f.Name, Level: int16(level)}, nil
	}
	return nil, fmt.Errorf("unsupported feature %q; the features are %s", name, strings.Join(names, ", "))
}

// initialFeatures returns the feature levels that kafka-storage.sh has written into the metadata directory, if any.
func initialFeatures(fsys env.FS, dir string) (records []metadata.Record, err error) {
	p, err := log.ReadMetaProperties(fsys, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for text := range strings.FieldsSeq(p.InitialFeatures) {
		feature, err := ParseFeatureLevel(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Join(dir, log.MetaPropertiesName), err)
		}
		if feature.Level > 0 {
			records = append(records, feature)
		}
	}
	return records, nil
}
