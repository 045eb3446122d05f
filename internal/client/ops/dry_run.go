package ops

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
)

// DryRun is what the brokers have let pass only because of barnabas.acl.dry.run.
type DryRun struct {
	Since      time.Time // the latest start of a broker, which has forgotten what came before
	Denials    []statsapi.DryRunDenial
	Incomplete []int32 // the brokers that had no room for some denials
}

// ReadDryRun merges the reports of the live brokers. It fails if a broker is down, does not report, or is not in a dry run.
func ReadDryRun(ctx context.Context, client Client, brokers []int32) (*DryRun, error) {
	known, err := listKnownBrokers(ctx, client)
	if err != nil {
		return nil, err
	}
	reports, unreported := CollectReports(ctx, client, brokers, adminapi.DryRunDenials.All, adminapi.None{})
	for id := range known {
		if !slices.Contains(brokers, id) { // its clients may lack ACLs that no other broker has seen
			unreported[id] = ErrBrokerDown
		}
	}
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

// listKnownBrokers returns the ids of all brokers, also of those that are down. On ZooKeeper, only the lists of replicas name these.
func listKnownBrokers(ctx context.Context, client Client) (map[int32]bool, error) {
	cluster, err := DescribeCluster(ctx, client)
	if err != nil {
		return nil, err
	}
	m, err := request(ctx, client, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, wrapError(err, "cannot list topics")
	}
	known := map[int32]bool{}
	for _, b := range cluster.Brokers {
		known[b.NodeID] = true
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				known[id] = true
			}
		}
	}
	return known, nil
}
