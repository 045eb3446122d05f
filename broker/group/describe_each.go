package group

import (
	"github.com/barnabas-broker/barnabas/protocol"
)

// describedGroup has the fields that the responses about consumer, share and streams groups have in common.
type describedGroup struct {
	errorCode            *int16
	errorMessage         **string
	authorizedOperations *int32
}

// describeGroupsOfKind describes groups of one kind, in the order of the request. The callback begin creates the response for a group,
// and the callback look fills it in while the core is locked. That callback returns nil if there is no such group. Otherwise
// it returns a function that completes the response without the lock and returns the response's approximate size. The argument
// operations is nil if the request does not ask for authorized operations.
func describeGroupsOfKind[G any](c *Coordinator, ids []string, groups GroupFilter, operations func(groupID string) int32,
	begin func(id string) (*G, describedGroup), look func(core *core, id string, out *G) (rest func() int)) []G {
	responses := make([]G, 0, len(ids))
	var again repeatedEntryTracker
	for _, id := range ids {
		out, common := begin(id)
		code := groups.check(id)
		switch {
		case code != protocol.None:
		case id == "":
			code = protocol.ErrInvalidGroupID
		case again.rejectsGroup(id):
			code = protocol.ErrInvalidRequest
		default:
			var rest func() int
			code = c.withLockedCore(id, func(core *core) { rest = look(core, id, out) })
			switch {
			case code != protocol.None:
			case rest == nil:
				code = protocol.ErrGroupIDNotFound
			default:
				again.Spend(rest())
			}
		}
		*common.errorCode = int16(code)
		if code == protocol.ErrGroupIDNotFound {
			message := "Group " + id + " not found."
			*common.errorMessage = &message
		}
		if code == protocol.None && operations != nil {
			*common.authorizedOperations = operations(id)
		}
		responses = append(responses, *out)
	}
	return responses
}
