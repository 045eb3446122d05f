package ops

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// DeletedTopics returns the topics that can be undeleted, by name and then by the time of their deletion. It is never nil.
func DeletedTopics(ctx context.Context, broker kmsg.Requestor) ([]adminapi.DeletedTopic, error) {
	deleted, err := adminapi.DeletedTopics.All(ctx, broker, adminapi.None{})
	return append([]adminapi.DeletedTopic{}, deleted...), wrapCallError(err, "cannot list the deleted topics")
}

// DeletedTopics is the function of that name.
func (a *Admin) DeletedTopics(ctx context.Context) ([]adminapi.DeletedTopic, error) {
	return DeletedTopics(ctx, a.target)
}

// UndeleteTopic brings a deleted topic back, or says what that would do.
func (a *Admin) UndeleteTopic(ctx context.Context, in adminapi.TopicUndelete) (adminapi.UndeletePlan, error) {
	plan, err := adminapi.UndeleteTopic.Call(ctx, a.target, in)
	return plan, wrapCallError(err, "cannot undelete topic "+in.Name)
}

// UndeleteRecords brings the dropped records of a tiered topic back, or says what that would do.
func (a *Admin) UndeleteRecords(ctx context.Context, in adminapi.RecordsUndelete) (adminapi.RecordsUndeletePlan, error) {
	plan, err := adminapi.UndeleteRecords.Call(ctx, a.target, in)
	return plan, wrapCallError(err, "cannot undelete records of topic "+in.Topic)
}

// PurgeTopic deletes what the cluster keeps of a deleted topic.
func (a *Admin) PurgeTopic(ctx context.Context, in adminapi.TopicPurge) (adminapi.PurgeResult, error) {
	result, err := adminapi.PurgeTopic.Call(ctx, a.target, in)
	return result, wrapCallError(err, "cannot purge topic "+in.Name)
}
