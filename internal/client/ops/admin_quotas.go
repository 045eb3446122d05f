package ops

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterQuotas sets and removes quotas of one entity.
func (a *Admin) AlterQuotas(ctx context.Context, entry kmsg.AlterClientQuotasRequestEntry) error {
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = append(req.Entries, entry)
	resp, err := Request[*kmsg.AlterClientQuotasResponse](ctx, a, req)
	if err != nil {
		return wrapError(err, "cannot change quotas")
	}
	for _, r := range resp.Entries {
		if err := ResponseError(r.ErrorCode, r.ErrorMessage, "cannot change quotas"); err != nil {
			return err
		}
	}
	return nil
}

// Quotas returns the quotas of the entities that match all components. If strict is set, it leaves out entities that have
// further components.
func (a *Admin) Quotas(ctx context.Context, components []kmsg.DescribeClientQuotasRequestComponent,
	strict bool) ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Components, req.Strict = components, strict
	resp, err := Request[*kmsg.DescribeClientQuotasResponse](ctx, a, req)
	if err != nil {
		return nil, wrapError(err, "cannot read quotas")
	}
	return resp.Entries, ResponseError(resp.ErrorCode, resp.ErrorMessage, "cannot read quotas")
}
