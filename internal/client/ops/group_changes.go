package ops

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// GroupHistory has the last changes of a group, oldest first, or the reason why they are not known.
type GroupHistory struct {
	Changes      []adminapi.GroupChange `json:"changes,omitzero"`
	ChangesError string                 `json:"changesError,omitempty"`
}

// ReadGroupHistory asks the coordinator of a group for its last changes.
func ReadGroupHistory(ctx context.Context, coordinator kmsg.Requestor, id string) GroupHistory {
	changes, err := adminapi.GroupChanges.Call(ctx, coordinator, adminapi.Group{ID: id})
	if err != nil {
		return GroupHistory{ChangesError: incident.Reason(err)}
	}
	return GroupHistory{Changes: changes}
}

// AddGroupHistory fills in the history of a group that [Admin.DescribeGroup] has returned.
func (a *Admin) AddGroupHistory(ctx context.Context, d *GroupDescription) {
	d.GroupHistory = ReadGroupHistory(ctx, timedRequestor{a.AsClient(), d.coordinatorID, BrokerTimeout}, d.Group)
}
