package ops

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/protocol"
)

// GroupHistory has the last changes of a group, oldest first, or the reason why they are not known.
type GroupHistory struct {
	Changes      []adminapi.GroupChange `json:"changes,omitzero"`
	ChangesError string                 `json:"changesError,omitempty"`
	IsLeftOut    bool                   `json:"-"` // the coordinator keeps changes, which Apache Kafka does not, and has not sent them
}

// ReadGroupHistory asks the coordinator of a group for its last changes.
func ReadGroupHistory(ctx context.Context, coordinator kmsg.Requestor, id string) GroupHistory {
	changes, err := adminapi.GroupChanges.Call(ctx, coordinator, adminapi.Group{ID: id})
	if err != nil {
		return GroupHistory{ChangesError: incident.Reason(err), IsLeftOut: !errors.Is(err, adminapi.ErrNotSupported)}
	}
	return GroupHistory{Changes: changes}
}

// AddGroupHistory fills in the history of a group that [Admin.DescribeGroups] has returned.
func (a *Admin) AddGroupHistory(ctx context.Context, d *GroupDescription) {
	d.GroupHistory = ReadGroupHistory(ctx, Timed(AtBroker(a.AsClient(), d.coordinatorID), BrokerTimeout), d.Group)
}

// AddGroupActivity adds the members' principals, and what they have fetched or acquired. These stay unknown if the coordinator
// does not respond, or is Apache Kafka.
func (a *Admin) AddGroupActivity(ctx context.Context, d *GroupDescription) {
	if len(d.Members) == 0 {
		return
	}
	activity, err := adminapi.DescribeGroupActivity.Call(ctx, Timed(AtBroker(a.AsClient(), d.coordinatorID), 2*BrokerTimeout), adminapi.Group{ID: d.Group})
	if err != nil {
		return
	}
	for i := range d.Members {
		d.Members[i].Principal = activity.Principals[d.Members[i].MemberID]
	}
	partitions := map[protocol.TopicPartition]adminapi.PartitionActivity{}
	for _, p := range activity.Partitions {
		partitions[p.TopicPartition] = p
	}
	for i := range d.Offsets {
		o := &d.Offsets[i]
		p := partitions[protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}]
		o.Fetched, o.Jobs = p.Fetched, p.Jobs
	}
}
