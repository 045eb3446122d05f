package ops

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// WaitingDeletions returns how many deletions of topics wait for a broker, in a cluster on ZooKeeper. Only the controller knows
// them, and only the controller can end the wait, so WaitingDeletions also returns the way to it. Apache Kafka's controller
// reports none.
func (a *Admin) WaitingDeletions(ctx context.Context, broker int32) (count int, controller kmsg.Requestor, err error) {
	m, err := a.BrokerMetadata(ctx)
	if err != nil {
		return 0, nil, wrapError(err, "cannot find the controller")
	}
	controller = a.Raw.Broker(int(m.Controller))
	counts, err := adminapi.WaitingDeletions.Call(ctx, controller, adminapi.None{})
	if errors.Is(err, adminapi.ErrNotSupported) {
		return 0, nil, nil
	}
	return counts[broker], controller, wrapError(err, "cannot ask the controller which deletions wait for broker %d", broker)
}
