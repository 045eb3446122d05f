//go:build long

package broker_test

import (
	"reflect"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// dialApache logs in as a user that has no ACLs. The user is called nobody.
func dialApache(t *testing.T, address string) *fixture.Wire {
	t.Helper()
	w := fixture.DialAddress(t, address)
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.SetVersion(1)
	handshake.Mechanism = "PLAIN"
	w.Call(handshake)
	token := kmsg.NewPtrSASLAuthenticateRequest()
	token.SetVersion(1)
	token.SASLAuthBytes = []byte("\x00nobody\x00nobody")
	if resp := w.Call(token).(*kmsg.SASLAuthenticateResponse); resp.ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	return w
}

// Apache gives the responses that the sweep expects from this broker.
func TestApacheDeniesAPrincipalWithoutACLsAsWeDo(t *testing.T) {
	address := fixture.StartApache(t)
	versions := kmsg.NewPtrApiVersionsRequest()
	versions.SetVersion(3)
	versions.ClientSoftwareName, versions.ClientSoftwareVersion = "sweep", "1"
	asked := 0
	defer func() { t.Logf("%d requests asked", asked) }()
	for _, api := range dialApache(t, address).Call(versions).(*kmsg.ApiVersionsResponse).ApiKeys {
		want := denials[api.ApiKey]
		if want == nil || (api.ApiKey >= protocol.KeyCreateDelegationToken && api.ApiKey <= protocol.KeyDescribeDelegationToken) {
			continue // any authenticated client may use tokens; security/delegation_tokens_long_test.go compares them
		}
		if api.ApiKey == protocol.KeyConsumerGroupHeartbeat || api.ApiKey == protocol.KeyConsumerGroupDescribe {
			continue // 3.9 has them as a preview that is disabled
		}
		row := kmsg.RequestForKey(api.ApiKey)
		for version := api.MinVersion; version <= min(api.MaxVersion, row.MaxVersion()); version++ {
			asked++
			w := dialApache(t, address)
			req := sweep.Request(api.ApiKey, version, missingName)
			w.Send(req)
			_, body, err := w.Receive()
			w.Conn.Close()
			if err != nil {
				t.Errorf("%s v%d: %v", protocol.APIName(api.ApiKey), version, err)
				continue
			}
			resp := req.ResponseKind()
			resp.SetVersion(req.GetVersion())
			if resp.IsFlexible() && req.Key() != protocol.KeyAPIVersions {
				body = body[1:]
			}
			if err := resp.ReadFrom(body); err != nil {
				t.Errorf("%s v%d: %v", protocol.APIName(api.ApiKey), version, err)
				continue
			}
			seen := map[protocol.ErrorCode]int{}
			errorCodes(reflect.ValueOf(resp).Elem(), seen)
			delete(seen, protocol.None)
			code := want(version)
			if (code == protocol.None && len(seen) > 0) || (code != protocol.None && (seen[code] == 0 || len(seen) > 1)) {
				t.Errorf("%s v%d: Apache gives %v, we expect %v", protocol.APIName(api.ApiKey), version, seen, code)
			}
		}
	}
}
