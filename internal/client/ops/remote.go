package ops

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// RemoteSummaries returns a summary of each tiered topic's data in the object store, by topic name. A broker of Apache Kafka does not
// support the call; the map is then empty, and there is no error.
func RemoteSummaries(ctx context.Context, broker kmsg.Requestor, topics []string) (map[string]*metadata.RemoteSummary, error) {
	all, err := forAnyTopics(adminapi.RemoteSummaries)(ctx, broker, topics)
	if errors.Is(err, adminapi.ErrNotSupported) {
		return all, nil
	}
	return all, wrapCallError(err, "cannot read what the object store has")
}

// FormatMetadataSnapshotAge returns a text such as "12s ago".
func FormatMetadataSnapshotAge(timeMs int64) string {
	if timeMs == 0 {
		return "none yet"
	}
	return max(0, time.Since(time.UnixMilli(timeMs))).Round(time.Second).String() + " ago"
}

func (a *Admin) addRemoteSummaries(ctx context.Context, topics []TopicDescription) error {
	var tiered []string
	for _, t := range topics {
		if metadata.IsTrue(t.Configs[metadata.RemoteStorageKey]) {
			tiered = append(tiered, t.Name)
		}
	}
	summaries, err := RemoteSummaries(ctx, a.target, tiered)
	for i := range topics {
		topics[i].Remote = summaries[topics[i].Name]
	}
	return err
}

// RemoteStatus makes one broker ask its object store which cluster owns it.
func (a *Admin) RemoteStatus(ctx context.Context) (adminapi.RemoteStoreStatus, error) {
	status, err := adminapi.RemoteStatus.Call(ctx, a.target, adminapi.None{})
	return status, wrapCallError(err, "cannot read the state of the object store")
}

// RemoteLosses returns the offset ranges that the object store has lost, sorted by topic and partition. Consumers stop when they reach
// such a range. The slice is never nil.
func (a *Admin) RemoteLosses(ctx context.Context) ([]adminapi.RemoteLoss, error) {
	losses, err := adminapi.RemoteLosses.All(ctx, a.target, adminapi.None{})
	return append([]adminapi.RemoteLoss{}, losses...), wrapCallError(err, "cannot list the lost records")
}

// TakeOverRemoteStore makes the cluster the owner of the object store.
func (a *Admin) TakeOverRemoteStore(ctx context.Context, r adminapi.RemoteTakeOver) error {
	_, err := adminapi.TakeOverRemoteStore.Call(ctx, a.target, r)
	return wrapCallError(err, "cannot take the object store over")
}

// LeaveRemoteStore ends the cluster's use of its object store.
func (a *Admin) LeaveRemoteStore(ctx context.Context, r adminapi.RemoteLeave) error {
	_, err := adminapi.LeaveRemoteStore.Call(ctx, a.target, r)
	return wrapCallError(err, "cannot leave the object store")
}

// AcceptRemoteLosses lets consumers pass over ranges that [Admin.RemoteLosses] has returned. It stops at the first error.
func (a *Admin) AcceptRemoteLosses(ctx context.Context, losses []adminapi.RemoteLoss) error {
	for _, l := range losses {
		if _, err := adminapi.AcceptRemoteLoss.Call(ctx, a.target, l); err != nil {
			return wrapCallError(err, "cannot accept a loss in "+l.Topic)
		}
	}
	return nil
}
