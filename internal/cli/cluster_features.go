package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
)

func clusterFeaturesCommand() *command {
	var latest bool
	return &command{
		name: "features", previews: true, controllers: true, args: "[FEATURE=LEVEL...]", maxArgs: -1,
		summary: "Show the cluster's features, or raise or lower them after all nodes have been upgraded",
		detail: `
You can downgrade Barnabas to the previous version as long as the feature levels have not been raised. Raising
barnabas.metadata.version prevents that rollback, and needs all nodes to run. Without --execute, the command asks the
controller to validate the change, and shows which levels cannot be lowered again.
Without arguments, it lists the current levels.`,
		flags: func(f *cmdline.FlagSet) {
			f.Bool(&latest, "latest", 0, "raise each feature to the highest level that all brokers support")
		},
		run: func(e *env, args []string) error {
			if !latest && !e.execute && len(args) == 0 {
				return e.withAdmin(func(ctx context.Context, a *admin) error {
					features, err := a.features(ctx)
					if err != nil {
						return err
					}
					return e.show(features, featureTable(features).writeTo)
				})
			}
			if latest == (len(args) > 0) {
				return cmdline.Usagef("this command needs either --latest or features with their levels, such as share.version=2")
			}
			wanted, err := parseFeatures(args)
			if err != nil {
				return err
			}
			return e.withAdmin(func(ctx context.Context, a *admin) error {
				nodes, err := a.versionsOfNodes(ctx)
				if err != nil {
					return err
				}
				features := commonFeatures(nodes...)
				if latest {
					for _, f := range features {
						wanted = append(wanted, ops.FeatureChange{Name: f.Name, To: max(f.max, f.Level)})
					}
				}
				changes := effectiveFeatureChanges(features, wanted)
				if len(changes) > 0 {
					if err := ops.UpdateFeatures(ctx, a.AsClient(), changes, !e.execute); err != nil {
						return err
					}
				}
				var warnings []string
				if slices.ContainsFunc(changes, func(c ops.FeatureChange) bool { return c.Name == metadata.LevelFeature }) {
					warnings = append(warnings, "raising "+metadata.LevelFeature+" prevents a rollback: versions of Barnabas without the new level "+
						"cannot start in this cluster")
				}
				return e.showChange(changes, func(w io.Writer) { writeFeatureChanges(w, changes) }, len(changes) > 0, warnings...)
			})
		},
	}
}

// parseFeatures reads arguments such as share.version=2.
func parseFeatures(args []string) (wanted []ops.FeatureChange, err error) {
	for _, arg := range args {
		name, level, ok := strings.Cut(arg, "=")
		n, err := strconv.ParseInt(level, 10, 16)
		if !ok || name == "" || err != nil || n < 0 {
			return nil, cmdline.Usagef("%q is not FEATURE=LEVEL, such as share.version=2", arg)
		}
		if slices.ContainsFunc(wanted, func(c ops.FeatureChange) bool { return c.Name == name }) {
			return nil, cmdline.Usagef("%s is named twice", name)
		}
		wanted = append(wanted, ops.FeatureChange{Name: name, To: int16(n)})
	}
	return wanted, nil
}

// versionsOfNodes returns the ApiVersions response of every broker or, with --bootstrap-controller, of the active controller.
func (a *admin) versionsOfNodes(ctx context.Context) (responses []*kmsg.ApiVersionsResponse, err error) {
	if a.Controllers != "" {
		resp, err := ops.APIVersionsRequest().RequestWith(ctx, a.AsClient())
		return append(responses, resp), session.WrapFailure(err, "cannot read the features of the controller")
	}
	brokers, err := a.ListBrokers(ctx)
	if err != nil {
		return nil, session.WrapFailure(err, "cannot list brokers")
	}
	for _, b := range brokers {
		resp, err := a.AsClient().RequestBroker(ctx, b.NodeID, ops.APIVersionsRequest())
		if err != nil {
			return nil, session.WrapFailure(err, "cannot read the features of broker %d", b.NodeID)
		}
		responses = append(responses, resp.(*kmsg.ApiVersionsResponse))
	}
	return responses, nil
}

// commonFeatures returns the features of some nodes, sorted, as the first node that knows a feature reports it. max is the highest
// level that all of them support, and 0 if one does not know the feature.
func commonFeatures(nodes ...*kmsg.ApiVersionsResponse) []featureRange {
	common := []featureRange{}
	counts := map[string]int{}
	for _, resp := range nodes {
		for _, f := range resp.SupportedFeatures {
			counts[f.Name]++
			if i := slices.IndexFunc(common, func(c featureRange) bool { return c.Name == f.Name }); i >= 0 {
				common[i].max = min(common[i].max, f.MaxVersion)
				continue
			}
			c := featureRange{Name: f.Name, Supported: fmt.Sprintf("%d-%d", f.MinVersion, f.MaxVersion), max: f.MaxVersion}
			for _, final := range resp.FinalizedFeatures {
				if final.Name == f.Name {
					c.Level = final.MaxVersionLevel
				}
			}
			common = append(common, c)
		}
	}
	for i, c := range common {
		if counts[c.Name] < len(nodes) {
			common[i].max = 0
		}
	}
	slices.SortFunc(common, func(a, b featureRange) int { return strings.Compare(a.Name, b.Name) })
	return common
}

// effectiveFeatureChanges drops the changes to features that already have the wanted level, and marks which changes are irreversible.
// Controllers reject a downgrade of kraft.version and of our own feature. They also reject a downgrade of metadata.version past a level that changed the
// metadata records, and nearly every level did.
func effectiveFeatureChanges(features []featureRange, wanted []ops.FeatureChange) []ops.FeatureChange {
	changes := []ops.FeatureChange{}
	for _, c := range wanted {
		if i := slices.IndexFunc(features, func(f featureRange) bool { return f.Name == c.Name }); i >= 0 {
			c.From = features[i].Level
		}
		c.Reversible = !slices.Contains([]string{"metadata.version", "kraft.version", metadata.LevelFeature}, c.Name)
		if c.From != c.To {
			changes = append(changes, c)
		}
	}
	return changes
}

func featureTable(features []featureRange) *table {
	t := newTable("FEATURE", ">LEVEL", ">SUPPORTED")
	for _, f := range features {
		t.addRow(f.Name, formatNumber(f.Level), f.Supported)
	}
	return t
}

func writeFeatureChanges(w io.Writer, changes []ops.FeatureChange) {
	t := newTable("FEATURE", ">LEVEL", ">NEW LEVEL", "CAN BE LOWERED AGAIN")
	for _, c := range changes {
		t.addRow(c.Name, formatNumber(c.From), formatNumber(c.To), cmp.Or(textIf(c.Reversible, "yes"), "no"))
	}
	t.writeOr(w, "nothing to change")
}
