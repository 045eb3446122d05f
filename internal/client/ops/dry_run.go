package ops

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
)

// DryRun is what the brokers have let pass only because of barnabas.acl.dry.run.
type DryRun struct {
	Since      time.Time // the latest start of a broker, which has forgotten what came before
	Denials    []statsapi.DryRunDenial
	Incomplete []int32 // the brokers that had no room for some denials
}

// ReadDryRun merges the reports of all brokers. It fails if one does not report, or is not in a dry run.
func ReadDryRun(ctx context.Context, client Client, brokers []int32) (*DryRun, error) {
	reports, unreported := CollectReports(ctx, client, brokers, adminapi.DryRunDenials.All, adminapi.None{})
	if err := unreported.Err(); err != nil {
		return nil, err
	}
	run, byKey := &DryRun{}, map[string]statsapi.DryRunDenial{}
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		parts := reports[id]
		if len(parts) == 0 || parts[0].State == nil || !parts[0].State.IsOn {
			return nil, fmt.Errorf("broker %d is not in a dry run, which needs an authorizer and barnabas.acl.dry.run=true", id)
		}
		state := parts[0].State
		if state.Since.After(run.Since) {
			run.Since = state.Since
		}
		if state.IsIncomplete {
			run.Incomplete = append(run.Incomplete, id)
		}
		for _, part := range parts[1:] {
			if d := part.Denial; d != nil {
				key := part.Key()
				if !d.Last.Before(byKey[key].Last) {
					byKey[key] = *d
				}
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		run.Denials = append(run.Denials, byKey[key])
	}
	return run, nil
}
