package doctor

import (
	"context"

	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// checkHTTPListeners checks the listeners of the schema registry, the console and the metrics.
func (x *examination) checkHTTPListeners(ctx context.Context) {
	for _, l := range x.c.Broker().HTTPListeners {
		x.checkHTTPListener(ctx, "barnabas.http.listeners", l)
	}
	if l := x.c.Broker().Console; l != nil {
		x.checkHTTPListener(ctx, "barnabas.console.listener", *l)
	}
	if l := x.c.Broker().Metrics; l != nil {
		x.checkHTTPListener(ctx, "barnabas.metrics.listener", *l)
	}
}

func (x *examination) checkHTTPListener(ctx context.Context, key string, l config.Listener) {
	var err error
	if !x.running && l.Port != 0 { // a running broker already holds the port
		err = x.s.Listen(ctx, bindAddress(l))
	}
	if err != nil {
		x.add("listener", Problem, "Choose another port.", "%s: %s cannot be bound: %v", key, bindAddress(l), err)
	} else {
		x.add("listener", OK, "", "%s: %s", key, bindAddress(l))
	}
	check := security.CheckListener(ctx, x.c, l, x.o.Offline)
	x.checkDirectoryGroups(l, check)
	x.checkTLS(l, check)
}
