package interbroker

import (
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ControllerKind says which program serves a controller listener.
type ControllerKind int8

// The kinds of controllers.
const (
	UnknownController ControllerKind = iota
	BarnabasController
	ApacheController
)

// DetectControllerKind determines which kind of controller listens at address. Both kinds serve ApiVersions, and only an Apache Kafka
// controller lists BrokerRegistration.
func (d *Dialer) DetectControllerKind(ctx context.Context, address string) (ControllerKind, error) {
	conn, err := d.Connect(ctx, address)
	if err != nil {
		return UnknownController, err
	}
	defer conn.Close()
	if _, ok := conn.versions[protocol.KeyBrokerRegistration]; ok {
		return ApacheController, nil
	}
	if _, ok := conn.versions[openStreamKey]; ok {
		return BarnabasController, nil
	}
	return UnknownController, fmt.Errorf("%s is not the address of a controller: it does not register brokers", address)
}
