package admin

import (
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// chargeMutationQuota charges partitions to the client's controller_mutation_rate quota with [request.ChargeMutations], unless the request is
// validate-only.
func (h *Handlers) chargeMutationQuota(r *network.Request, strictFrom int16, validateOnly bool, partitions int) error {
	if validateOnly {
		return nil
	}
	return request.ChargeMutations(r, strictFrom, partitions)
}
