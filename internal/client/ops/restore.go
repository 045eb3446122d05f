package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the requests that only a restore or a copy sends. They make no checks: what has existed in the source is accepted.

// CommitWithMetadata commits offsets for a group without members. Unlike a reset, it keeps the metadata that the group's consumers
// have stored with them.
func (a *Admin) CommitWithMetadata(ctx context.Context, group string, offsets kadm.Offsets) error {
	err := CommitWithoutMember(ctx, a.Client, group, offsets)
	where := FormatCount(len(offsets), "topic")
	if len(offsets) == 1 {
		where = offsets.TopicsSet().Topics()[0]
	}
	return wrapError(err, "cannot commit the offsets of group %s in %s", group, where)
}

// SetStartOffsets sets where a share group without members begins. It creates the group if that does not exist.
func (a *Admin) SetStartOffsets(ctx context.Context, group string, offsets kadm.Offsets) error {
	var changes []OffsetChange
	for _, o := range offsets.Sorted() {
		changes = append(changes, OffsetChange{Topic: o.Topic, Partition: o.Partition, Offset: o.At})
	}
	return cmp.Or(setShareOffsets(ctx, a.AsClient(), group, changes)...)
}

// LacksShareGroups reports whether the cluster says that it has no share groups, or that they are turned off. It finds the latter
// by asking for a group, which need not exist.
func (a *Admin) LacksShareGroups(ctx context.Context, group string) bool {
	versions, err := request(ctx, a.target, APIVersionsRequest())
	if err == nil && versions.ErrorCode == 0 && !hasAPI(versions, protocol.KeyAlterShareGroupOffsets) {
		return true
	}
	return errors.Is(FetchOffsets(ctx, a.AsClient(), Group{ID: group, Type: ShareGroup})[0].Err, kerr.UnsupportedVersion)
}

// ConfiguredGroups returns the groups that have settings of their own, sorted. isKnown is false if the broker cannot list them
// (KIP-1142), or if the user lacks DescribeConfigs on the cluster.
func (a *Admin) ConfiguredGroups(ctx context.Context) (groups []string, isKnown bool, _ error) {
	brokers, err := BrokerIDs(ctx, a.target)
	if len(brokers) == 0 {
		return nil, false, wrapError(cmp.Or(err, error(kerr.BrokerNotAvailable)), "cannot list brokers")
	}
	req := kmsg.NewPtrListConfigResourcesRequest()
	req.ResourceTypes = []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}
	resp, err := request(ctx, a.target, req)
	if err != nil && lacksAPI(ctx, a.AsClient(), brokers[0], req.Key()) {
		return nil, false, nil
	}
	if err == nil && (resp.Version < 1 || resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code) { // version 0 lists only client metrics
		return nil, false, nil
	}
	if err := requestError(err, resp.ErrorCode, nil, "cannot list the groups that have settings"); err != nil {
		return nil, false, err
	}
	for _, r := range resp.ConfigResources {
		groups = append(groups, r.Name)
	}
	slices.Sort(groups)
	return groups, true, nil
}

// ImportSchema registers a version that has its id already. version is the body of the request, and has that id too. The subject is
// in the mode IMPORT for this one request. Producers cannot register schemas in that mode, so ctx should not end at an interrupt.
func ImportSchema(ctx context.Context, registry *sr.Client, subject string, id int, version any) error {
	before := registry.Mode(ctx, subject)[0]
	if before.Err != nil && RegistryStatus(before.Err) != http.StatusNotFound {
		return before.Err
	}
	if err := registry.SetMode(sr.WithParams(ctx, sr.Force), sr.ModeImport, subject)[0].Err; err != nil {
		return err
	}
	var resp struct {
		ID int `json:"id"`
	}
	err := registry.Do(ctx, http.MethodPost, "/subjects/"+url.PathEscape(subject)+"/versions", version, &resp)
	if err == nil && resp.ID != id {
		err = fmt.Errorf("the registry has given it the id %d", resp.ID)
	}
	if before.Err != nil { // the subject had no mode of its own
		reset := registry.ResetMode(ctx, subject)
		return cmp.Or(err, reset[0].Err)
	}
	restored := registry.SetMode(sr.WithParams(ctx, sr.Force), before.Mode, subject)
	return cmp.Or(err, restored[0].Err)
}

// MarkSchemaDeleted soft-deletes an imported version that was so in the source.
func MarkSchemaDeleted(ctx context.Context, registry *sr.Client, subject string, version int) error {
	return wrapError(registry.DeleteSchema(ctx, subject, version, sr.SoftDelete), "cannot mark version %d of %s as deleted", version, subject)
}
