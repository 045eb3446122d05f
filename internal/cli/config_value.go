package cli

import (
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// unitDetail is the help text about units, for the commands that change settings.
const unitDetail = `
Durations and sizes may have units: retention.ms=7d, segment.ms=1h30m, segment.bytes=100MB (1 MB is 1024 × 1024 bytes).`

// parseConfigChanges is [cmdline.ConfigChanges] for values that may have units.
func parseConfigChanges(set, del []string) ([]ops.ConfigChange, error) {
	changes, err := cmdline.ConfigChanges(set, del)
	for _, c := range changes {
		if c.Value == nil {
			continue
		}
		if *c.Value, err = ops.ConvertToSettingUnit(c.Key, *c.Value); err != nil {
			return nil, cmdline.Usagef("%v", err)
		}
	}
	return changes, err
}
