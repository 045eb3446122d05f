package cli

import (
	"strings"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// unitDetail is the help text about units, for the commands that change settings.
const unitDetail = `
Durations and sizes may have units: retention.ms=7d, segment.ms=1h30m, segment.bytes=100MB (1 MB is 1024 × 1024 bytes).`

// convertSettingUnits applies [ops.ConvertToSettingUnit] to the value of each KEY=VALUE argument.
func convertSettingUnits(args []string) ([]string, error) {
	out := make([]string, len(args))
	for i, arg := range args {
		out[i] = arg
		if key, value, ok := strings.Cut(arg, "="); ok {
			number, err := ops.ConvertToSettingUnit(key, value)
			if err != nil {
				return nil, cmdline.Usagef("%v", err)
			}
			out[i] = key + "=" + number
		}
	}
	return out, nil
}
