package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func clusterCloseCommand() *command {
	return &command{
		name: "close-to-apache", summary: "Close a cluster on ZooKeeper to Apache Kafka's brokers, and turn on more features",
		detail: `
A closed cluster has consumer (KIP-848), share and streams groups, settings of groups and of client metrics, rules for
tenants, old passwords, and replica streams. No broker needs a restart.
This cannot be undone: you can no longer roll a broker back to Apache Kafka. Apache Kafka's tools still work.
All brokers must run Barnabas, and each broker that has a replica must be online. Without --execute, the command only
checks that.`,
		previews: true,
		runConnected: func(ctx context.Context, a *admin, _ []string) error {
			changes, err := a.closeToApache(ctx)
			if err != nil {
				return err
			}
			if err := a.show(changes, func(w io.Writer) { writeFeatureChanges(w, changes) }); err != nil {
				return err
			}
			if a.execute || len(changes) == 0 {
				fmt.Fprintln(a.Stderr, "the cluster is closed: no broker can be rolled back to Apache Kafka")
				return nil
			}
			fmt.Fprintln(a.Stderr, "all brokers run Barnabas; closing cannot be undone, and prevents a rollback to Apache Kafka")
			fmt.Fprintln(a.Stderr, PreviewNote)
			return nil
		},
	}
}

// closeToApache finalizes the features of a closed cluster, and waits until all brokers have them. It returns the changes, which
// are none if the cluster was closed before.
func (a *admin) closeToApache(ctx context.Context) ([]ops.FeatureChange, error) {
	brokers, err := a.versionsOfNodes(ctx)
	if err != nil {
		return nil, err
	}
	// The controller checks the brokers, but one of Apache Kafka would only say that it does not know the feature.
	for _, b := range brokers {
		if !servesAPI(b, protocol.KeyLeaderAndISR) {
			return nil, errors.New("this cluster does not use ZooKeeper")
		}
		if !servesAPI(b, protocol.KeyAdmin) {
			return nil, errors.New("a broker runs Apache Kafka: `barnabas migrate plan` shows which one to replace")
		}
	}
	if slices.ContainsFunc(brokers, hasFinalizedLevel) {
		return []ops.FeatureChange{}, nil
	}
	features := commonFeatures(brokers...)
	wanted := []ops.FeatureChange{{Name: metadata.LevelFeature, To: int16(metadata.FirstLevel)}}
	for _, f := range features {
		if metadata.IsZooKeeperFeature(f.Name) {
			wanted = append(wanted, ops.FeatureChange{Name: f.Name, To: f.max})
		}
	}
	changes := effectiveFeatureChanges(features, wanted)
	if err := ops.UpdateFeatures(ctx, a.AsClient(), changes, !a.execute); err != nil || !a.execute {
		return changes, err
	}
	for {
		brokers, err := a.versionsOfNodes(ctx)
		if err == nil && !slices.ContainsFunc(brokers, func(b *kmsg.ApiVersionsResponse) bool { return !hasFinalizedLevel(b) }) {
			return changes, nil
		}
		if err := pace.Sleep(ctx, 50*time.Millisecond); err != nil {
			return nil, session.WrapFailure(err, "the cluster is closed, but not all brokers have the new features yet")
		}
	}
}

func servesAPI(broker *kmsg.ApiVersionsResponse, key int16) bool {
	return slices.ContainsFunc(broker.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key })
}

func hasFinalizedLevel(broker *kmsg.ApiVersionsResponse) bool {
	return slices.ContainsFunc(broker.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == metadata.LevelFeature })
}
