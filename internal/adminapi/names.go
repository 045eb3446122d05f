package adminapi

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
)

const namesInRequest = 200

// CheckDeniedNames is the check of all tools for a Deny that matches no client. It returns the findings by principal. Without a
// response from the broker it checks only the spelling.
func CheckDeniedNames(ctx context.Context, broker kmsg.Requestor, q facts.NameQuestion) map[string]facts.NameFinding {
	all := map[string]facts.NameFinding{}
	var err error
	for part := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(q.Principals))), namesInRequest) {
		var found map[string]facts.NameFinding
		if err == nil {
			found, err = CheckNames.Call(ctx, broker, facts.NameQuestion{Principals: part, Groups: q.Groups})
		}
		for _, principal := range part {
			f := found[principal]
			if err != nil && !errors.Is(err, ErrNotSupported) {
				f = facts.NameFinding{Reason: err.Error(), IsUnchecked: true}
			}
			if mistake := acl.PrincipalMistake(principal); mistake != "" && !f.IsCertain() {
				f = facts.NameFinding{Reason: mistake}
			}
			// In most clusters a user can have any name, so a missing check of one is not worth a warning.
			if f.IsCertain() || (f.IsUnchecked && !strings.HasPrefix(principal, "User:")) {
				all[principal] = f
			}
		}
	}
	return all
}
