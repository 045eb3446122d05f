package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools/storage"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const metadataVersion = "metadata.version"

// optionsOfFeatureActions has the options of each action of kafka-features, separated by spaces.
var optionsOfFeatureActions = map[string]string{
	"describe":        "node-id",
	"upgrade":         "feature metadata release-version dry-run",
	"downgrade":       "feature metadata release-version dry-run unsafe",
	"disable":         "feature dry-run unsafe",
	"version-mapping": "release-version",
}

// featureOptions is the command line of kafka-features.
type featureOptions struct {
	action, metadata, release string
	features                  []string
	dryRun                    bool
	nodeID                    int32
}

// runKafkaFeatures shows and changes the levels of the cluster's features.
func runKafkaFeatures(e *env, args []string) error {
	o, err := e.parseFeatureOptions(args)
	if err != nil {
		return err
	}
	switch o.action {
	case "version-mapping":
		return storage.WriteVersionMapping(o.release, e.Stdout)
	case "describe":
		return e.withAdmin(func(ctx context.Context, a *admin) error {
			versions, err := a.readFeatures(ctx, o.nodeID)
			if err == nil {
				writeFeatures(e.Stdout, versions)
			}
			return err
		})
	}
	wanted, err := o.wantedLevels()
	if err != nil {
		return err
	}
	return e.withAdmin(func(ctx context.Context, a *admin) error { return a.changeFeatures(ctx, &o, wanted) })
}

func (e *env) parseFeatureOptions(args []string) (featureOptions, error) {
	o := featureOptions{nodeID: -1}
	actions := strings.Join(slices.Sorted(maps.Keys(optionsOfFeatureActions)), ", ")
	if slices.Contains(args, "feature-dependencies") {
		return o, cmdline.Usagef("feature-dependencies: not supported here: the actions are %s", actions)
	}
	if i := slices.IndexFunc(args, func(arg string) bool { return optionsOfFeatureActions[arg] != "" }); i >= 0 {
		o.action, args = args[i], slices.Concat(args[:i], args[i+1:])
	}
	f := e.newToolFlags()
	e.AddControllerFlag(&f.FlagSet)
	common := len(f.Flags)
	f.Strings(&o.features, "feature", 0, "NAME=LEVEL", "with upgrade or downgrade, a feature and its level; with disable, its name")
	f.String(&o.release, "release-version", 0, "RELEASE", "with upgrade, downgrade or version-mapping, all levels of a release, such as 4.1")
	f.String(&o.metadata, "metadata", 0, "RELEASE", "with upgrade or downgrade, the metadata.version of a release")
	f.Bool(&o.dryRun, "dry-run", 0, "only check the change")
	f.withoutEffect("unsafe", "", "no controller makes a downgrade that deletes metadata")
	f.Int32(&o.nodeID, "node-id", 0, "ID", "with describe, the broker to ask")
	f.bootstrapLater = o.action == "version-mapping"
	if err := e.parseAdminFlags(f, args); err != nil {
		return o, err
	}
	if o.action == "" {
		return o, cmdline.Usagef("Command must include exactly one action: %s", actions)
	}
	for _, d := range f.Flags[common:] {
		if d.Given && !slices.Contains(strings.Fields(optionsOfFeatureActions[o.action]), d.Name) {
			return o, cmdline.Usagef(`Option "[%s]" can't be used with %s`, d.Name, o.action)
		}
	}
	if f.isGiven("node-id") && o.nodeID < 0 {
		return o, cmdline.Usagef("Invalid node id %d: must be non-negative.", o.nodeID)
	}
	for _, name := range []string{"release-version", "metadata"} {
		if f.isGiven(name) && o.release+o.metadata == "" { // as from a variable that is not set; it would stand for the newest release
			return o, cmdline.Usagef("--%s needs a release", name)
		}
	}
	return o, cmp.Or(f.checkExclusive("release-version", "feature", "metadata"), f.checkExclusive("bootstrap-controller", "node-id"))
}

// wantedLevels returns the level that the command line asks for, by feature.
func (o *featureOptions) wantedLevels() (map[string]int16, error) {
	wanted := map[string]int16{}
	if release := cmp.Or(o.release, o.metadata); release != "" {
		levels, err := storage.DefaultLevels(release)
		if err != nil {
			return nil, err
		}
		for name, level := range levels {
			if name == metadataVersion || (o.release != "" && (level > 0 || o.action == "downgrade")) {
				wanted[name] = level
			}
		}
	}
	for _, text := range o.features {
		name, number, _ := strings.Cut(text, "=")
		if o.action == "disable" {
			name, number = text, "0"
		}
		name = strings.TrimSpace(name)
		level, err := strconv.ParseInt(strings.TrimSpace(number), 10, 16)
		if name == "" || err != nil || level < 0 {
			return nil, cmdline.Usagef("Can't parse feature=level string %s", text)
		}
		if _, isRepeated := wanted[name]; isRepeated {
			return nil, cmdline.Usagef("Feature %s was specified more than once.", name)
		}
		wanted[name] = int16(level)
	}
	if len(wanted) == 0 {
		return nil, cmdline.Usagef("You must specify at least one feature to %s", o.action)
	}
	return wanted, nil
}

// readFeatures asks a broker for the features, or any node if nodeID is negative.
func (a *admin) readFeatures(ctx context.Context, nodeID int32) (*kmsg.ApiVersionsResponse, error) {
	var resp kmsg.Response
	var err error
	if nodeID < 0 {
		resp, err = a.AsClient().Request(ctx, ops.APIVersionsRequest())
	} else {
		resp, err = a.AsClient().RequestBroker(ctx, nodeID, ops.APIVersionsRequest())
	}
	if err != nil {
		return nil, session.WrapFailure(err, "cannot read the features")
	}
	versions := resp.(*kmsg.ApiVersionsResponse)
	return versions, ops.ResponseError(versions.ErrorCode, nil, "cannot read the features")
}

// finalizedLevels returns the level of each feature that a node supports.
func finalizedLevels(versions *kmsg.ApiVersionsResponse) map[string]int16 {
	levels := map[string]int16{}
	for _, f := range versions.SupportedFeatures {
		levels[f.Name] = 0
	}
	for _, f := range versions.FinalizedFeatures {
		levels[f.Name] = f.MaxVersionLevel
	}
	return levels
}

func writeFeatures(w io.Writer, versions *kmsg.ApiVersionsResponse) {
	levels, epoch := finalizedLevels(versions), "-"
	if versions.FinalizedFeaturesEpoch >= 0 {
		epoch = fmt.Sprint(versions.FinalizedFeaturesEpoch)
	}
	byName := func(x, y kmsg.ApiVersionsResponseSupportedFeature) int { return strings.Compare(x.Name, y.Name) }
	for _, f := range slices.SortedFunc(slices.Values(versions.SupportedFeatures), byName) {
		format := func(level int16) string {
			if f.Name == metadataVersion {
				return storage.ReleaseOf(level)
			}
			return fmt.Sprint(level)
		}
		fmt.Fprintf(w, "Feature: %-40s  SupportedMinVersion: %-15s  SupportedMaxVersion: %-15s  FinalizedVersionLevel: %-15s  Epoch: %s\n",
			f.Name, format(f.MinVersion), format(f.MaxVersion), format(levels[f.Name]), epoch)
	}
}

// changeFeatures makes all changes or none.
//
// Set-ups run an upgrade at each start, such as that of share.version to 1. A new cluster of ours has higher levels already, and the
// controller would reject that as a downgrade. So a level that is reached counts as done, and is not sent.
func (a *admin) changeFeatures(ctx context.Context, o *featureOptions, wanted map[string]int16) error {
	versions, err := a.readFeatures(ctx, -1)
	if err != nil {
		return err
	}
	current, verb := finalizedLevels(versions), "was"
	if o.dryRun {
		verb = "can be"
	}
	var changes []ops.FeatureChange
	var report strings.Builder
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		from, isKnown := current[name]
		to := wanted[name]
		switch {
		case o.action == "upgrade" && from > to:
			fmt.Fprintf(&report, "%s is already at %d.\n", name, from)
			continue
		case o.action != "upgrade" && from < to:
			return &toolError{text: fmt.Sprintf("Could not downgrade %s to %d. Its level is %d.", name, to, from)}
		case o.action == "disable":
			fmt.Fprintf(&report, "%s %s disabled.\n", name, verb)
		default:
			fmt.Fprintf(&report, "%s %s %sd to %d.\n", name, verb, o.action, to)
		}
		if from != to || !isKnown { // the controller rejects a feature that does not exist
			changes = append(changes, ops.FeatureChange{Name: name, From: from, To: to})
		}
	}
	if len(changes) > 0 {
		if err := ops.UpdateFeatures(ctx, a.AsClient(), changes, o.dryRun); err != nil {
			return err
		}
	}
	_, err = io.WriteString(a.env.Stdout, report.String())
	return err
}
