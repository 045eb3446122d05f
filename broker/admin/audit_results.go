package admin

import (
	"fmt"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// markRejectedChanges sets the error of each change for which the response says, by name, that it was not made. A reader of a request
// that has failed in part could not tell otherwise.
func markRejectedChanges(changes []audit.Change, resp kmsg.Response) {
	results := map[string]protocol.ErrorCode{}
	collectResults(reflect.ValueOf(resp), "", results)
	for i, c := range changes {
		if code := results[c.Resource]; code != protocol.None {
			changes[i].Error = code.Error()
		}
	}
}

// collectResults finds the error code for each resource in a response, by its name in [audit.Change]. That includes the type, or the
// rejection of a topic would hide the change of a group. A resource gets protocol.None if any of its parts may have succeeded.
func collectResults(v reflect.Value, name string, results map[string]protocol.ErrorCode) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			collectResults(v.Index(i), name, results)
		}
	case reflect.Struct:
		for _, field := range []string{"Topic", "Group", "User"} {
			if text := reflect.Indirect(v.FieldByName(field)); text.Kind() == reflect.String {
				name = field + ":" + text.String()
			}
		}
		if text := v.FieldByName("ResourceName"); text.Kind() == reflect.String {
			name = fmt.Sprintf("%v:%.1000s", v.FieldByName("ResourceType"), text)
		}
		if partition := v.FieldByName("Partition"); partition.CanInt() {
			name = fmt.Sprintf("%.*s-%d", len("Topic:")+249, name, partition.Int())
		}
		if field := v.FieldByName("ErrorCode"); field.IsValid() && name != "" {
			_, isKnown := results[name]
			switch code := protocol.ErrorCode(field.Int()); {
			case mayHaveEffect(code):
				results[name] = protocol.None
			case !isKnown:
				results[name] = code
			}
		}
		for i := range v.NumField() {
			collectResults(v.Field(i), name, results)
		}
	}
}

func mayHaveEffect(code protocol.ErrorCode) bool {
	return code == protocol.None || code == protocol.ErrRequestTimedOut || code == protocol.ErrUnknownServerError
}

// aclsDeletedByPattern returns a change for each deleted ACL that no filter of the request names exactly. Otherwise a search for a user
// or a topic would miss the deletion. filters are the changes of the request.
func aclsDeletedByPattern(filters []audit.Change, resp kmsg.Response) (changes []audit.Change) {
	deletion, ok := resp.(*kmsg.DeleteACLsResponse)
	if !ok {
		return nil
	}
	for i, result := range deletion.Results {
		for _, a := range result.MatchingACLs {
			c := audit.Change{Resource: fmt.Sprintf("%v:%v:%s", a.ResourceType, a.ResourcePatternType, a.ResourceName),
				What: fmt.Sprintf("delete ACLs: %v %s %v from %s", a.PermissionType, a.Principal, a.Operation, a.Host)}
			if isNamed := i < len(filters) && filters[i] == c; a.ErrorCode == 0 && !isNamed {
				changes = append(changes, c)
			}
		}
	}
	return changes
}
