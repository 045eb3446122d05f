package kerberos

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/iana/errorcode"
	"github.com/jcmturner/gokrb5/v8/messages"

	"github.com/barnabas-broker/barnabas/internal/base/failover"
)

const (
	kdcTimeout = 5 * time.Second
	// kdcPatience is how long a request waits for one KDC before it goes to the next one too.
	kdcPatience         = time.Second
	kdcResponseMaxBytes = 1 << 20
)

// These errors tell why a login at the KDC has failed.
var (
	ErrNoKDC          = errors.New("no KDC responds")
	ErrKeyRejected    = errors.New("the KDC accepts no key of the keytab")
	ErrUnknownService = errors.New("the KDC does not know the service")
)

// kdcEndpoint is one way to reach a KDC.
type kdcEndpoint struct{ network, address string }

// kdcRotations has the addresses of KDCs that have failed, by network. A KDC that ignores UDP may well respond over TCP.
type kdcRotations map[string]*failover.Rotation

func newKDCRotations(resolver failover.Resolver) kdcRotations {
	return kdcRotations{"udp": failover.NewRotation(resolver), "tcp": failover.NewRotation(resolver)}
}

// findKDCs returns the KDCs of a realm in the order of krb5.conf, or else of DNS: all by the preferred transport, then by the other.
func findKDCs(settings *config.Config, realm string, requestBytes int) (endpoints []kdcEndpoint, err error) {
	networks := []string{"udp", "tcp"}
	if limit := settings.LibDefaults.UDPPreferenceLimit; limit == 1 {
		networks = []string{"tcp"}
	} else if requestBytes > limit {
		slices.Reverse(networks)
	}
	listed := slices.IndexFunc(settings.Realms, func(r config.Realm) bool { return r.Realm == realm && len(r.KDC) > 0 })
	for _, network := range networks {
		if listed >= 0 {
			for _, address := range settings.Realms[listed].KDC {
				endpoints = append(endpoints, kdcEndpoint{network, address})
			}
			continue
		}
		var byRank map[int]string
		_, byRank, err = settings.GetKDCs(realm, network == "tcp")
		for i := range len(byRank) {
			endpoints = append(endpoints, kdcEndpoint{network, byRank[i+1]})
		}
	}
	if len(endpoints) == 0 {
		return nil, fmt.Errorf("%w: %v", ErrNoKDC, err)
	}
	return endpoints, nil
}

// askKDC returns the first response of a realm's KDCs. If that is a rejection, the error wraps a messages.KRBError.
func (a *account) askKDC(realm string, request interface{ Marshal() ([]byte, error) }) ([]byte, error) {
	der, err := request.Marshal()
	if err != nil {
		return nil, err
	}
	endpoints, err := findKDCs(a.settings, realm, len(der))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	type result struct {
		response []byte
		err      error
	}
	results := make(chan result, len(endpoints))
	var failures []string
	for next := 0; len(failures) < len(endpoints); next++ {
		if next < len(endpoints) {
			go func() {
				response, err := endpoints[next].ask(ctx, a.rotations, der)
				results <- result{response, err}
			}()
		}
		select {
		case <-time.After(kdcPatience):
		case r := <-results:
			var rejection messages.KRBError
			switch {
			case r.err != nil:
				failures = append(failures, r.err.Error())
			case rejection.Unmarshal(r.response) != nil:
				return r.response, nil
			case rejection.ErrorCode == errorcode.KRB_ERR_RESPONSE_TOO_BIG:
				failures = append(failures, rejection.Error())
			default:
				return nil, explainRejection(rejection)
			}
		}
	}
	return nil, fmt.Errorf("%w: %.400s", ErrNoKDC, strings.Join(failures, "; "))
}

func explainRejection(rejection messages.KRBError) error {
	switch rejection.ErrorCode {
	case errorcode.KDC_ERR_PREAUTH_FAILED, errorcode.KDC_ERR_C_PRINCIPAL_UNKNOWN:
		return fmt.Errorf("%w: %w", ErrKeyRejected, rejection)
	case errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN:
		return fmt.Errorf("%w: %w", ErrUnknownService, rejection)
	case errorcode.KDC_ERR_ETYPE_NOSUPP:
		return fmt.Errorf("%w; %s", rejection, useAESAdvice)
	}
	return rejection
}

// ask returns the first response of the KDCs that the endpoint's name stands for. In Active Directory, for example, the name of
// the domain has the addresses of all its controllers.
func (e kdcEndpoint) ask(ctx context.Context, rotations kdcRotations, request []byte) ([]byte, error) {
	rotation := rotations[e.network]
	resolving, cancel := context.WithTimeout(ctx, kdcTimeout)
	defer cancel()
	addresses, err := rotation.Resolve(resolving, e.address)
	if err != nil {
		return nil, err
	}
	exchange := func(ctx context.Context, address string) ([]byte, error) {
		response, err := kdcEndpoint{e.network, address}.exchange(ctx, request)
		var rejection messages.KRBError
		if err == nil && rejection.Unmarshal(response) == nil && rejection.ErrorCode == errorcode.KDC_ERR_SVC_UNAVAILABLE {
			return nil, rejection
		}
		return response, err
	}
	response, _, err := failover.First(ctx, rotation, addresses, kdcPatience, exchange, func([]byte) {})
	return response, err
}

// exchange sends a request and reads the response (RFC 4120 §7.2).
func (e kdcEndpoint) exchange(ctx context.Context, request []byte) ([]byte, error) {
	conn, err := (&net.Dialer{Timeout: kdcTimeout}).DialContext(ctx, e.network, e.address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	conn.SetDeadline(time.Now().Add(kdcTimeout))
	if e.network == "tcp" {
		request = append(binary.BigEndian.AppendUint32(nil, uint32(len(request))), request...)
	}
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}
	if e.network == "udp" {
		response := make([]byte, 64<<10)
		n, err := conn.Read(response)
		return response[:n], err
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > kdcResponseMaxBytes {
		return nil, fmt.Errorf("%s responds with %d bytes", e.address, size)
	}
	response := make([]byte, size)
	_, err = io.ReadFull(conn, response)
	return response, err
}
