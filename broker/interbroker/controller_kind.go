package interbroker

import (
	"context"
	"errors"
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
// controller lists BrokerRegistration. Earlier versions of Barnabas close the connection on ApiVersions, so if that request
// fails, DetectControllerKind tries to open a node-to-node stream ([Network.Dial]), which only Barnabas accepts.
func (d *Dialer) DetectControllerKind(ctx context.Context, address string) (ControllerKind, error) {
	conn, err := d.Connect(ctx, address)
	if err == nil {
		defer conn.Close()
		if _, ok := conn.versions[protocol.KeyBrokerRegistration]; ok {
			return ApacheController, nil
		}
		if _, ok := conn.versions[openStreamKey]; ok {
			return BarnabasController, nil
		}
		return UnknownController, fmt.Errorf("%s is not the address of a controller: it does not register brokers", address)
	}
	network := NewNetwork(nil, NetworkOptions{Dialer: d})
	defer network.Close()
	stream, streamErr := network.Dial(ctx, address)
	if streamErr == nil {
		return BarnabasController, stream.Close()
	}
	if errors.Is(streamErr, protocol.ErrClusterAuthorizationFailed) {
		return BarnabasController, nil // the metadata store reports the missing permission later
	}
	return UnknownController, err
}
