package adminapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-broker/barnabas/protocol"
)

// ErrNotSupported is the error of each call to a broker that lacks the API or the method. Nothing was sent to a broker that
// lacks the API.
var ErrNotSupported = errors.New("only Barnabas can do this, and the broker is Apache Kafka or an earlier version")

// Error is a broker's error response. It wraps a *kerr.Error.
type Error struct {
	Code    *kerr.Error
	Message string // the broker's own; may be empty
}

// Error implements error.
func (e *Error) Error() string {
	if e.Message == "" {
		return e.Code.Error()
	}
	return strings.TrimSuffix(e.Message, ".") + " (" + e.Code.Message + ")"
}

// Unwrap returns the code.
func (e *Error) Unwrap() error { return e.Code }

// ClientOption lets a kgo client call methods. Without it the client sends only the APIs of Apache Kafka.
func ClientOption() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(protocol.KeyAdmin, 0)
	return kgo.MaxVersions(versions)
}

// Call calls the method at a broker. The error is [ErrNotSupported], an [*Error], or one of the connection.
func (m Method[In, Out]) Call(ctx context.Context, broker kmsg.Requestor, in In) (out Out, err error) {
	_, err = m.exchange(ctx, broker, in, nil, &out)
	return out, err
}

// All returns the items of all pages, in the order of their keys. Its errors are those of [Method.Call].
func (p Paged[In, Item]) All(ctx context.Context, broker kmsg.Requestor, in In) ([]Item, error) {
	var all []Item
	var cursor []byte
	for {
		var page []Item
		next, err := p.method.exchange(ctx, broker, in, cursor, &page)
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		if len(next) == 0 {
			return all, nil
		}
		if bytes.Compare(next, cursor) <= 0 {
			return nil, fmt.Errorf("the pages of %s do not advance", p.method.Name)
		}
		cursor = next
	}
}

// exchange sends one request, decodes the response into out, and returns the cursor of the next page.
func (m *Info) exchange(ctx context.Context, broker kmsg.Requestor, in any, cursor []byte, out any) ([]byte, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	response, err := broker.Request(ctx, &protocol.AdminRequest{Method: m.Name, Cursor: cursor, Body: body})
	if err != nil {
		if lacksAPI(err) {
			return nil, ErrNotSupported
		}
		return nil, err
	}
	resp := response.(*protocol.AdminResponse)
	switch {
	case resp.ErrorCode == kerr.UnsupportedEndpointType.Code:
		return nil, ErrNotSupported
	case resp.ErrorCode != 0:
		rejection := &Error{Code: kerr.TypedErrorForCode(resp.ErrorCode)}
		if resp.ErrorMessage != nil {
			rejection.Message = *resp.ErrorMessage
		}
		return nil, rejection
	case len(resp.Body) > maxResponseBytes:
		return nil, fmt.Errorf("the response of %s has %d bytes, which is too much", m.Name, len(resp.Body))
	}
	if err := json.Unmarshal(resp.Body, out); err != nil {
		return nil, fmt.Errorf("read the response of %s: %w", m.Name, err)
	}
	return resp.NextCursor, nil
}

// lacksAPI reports whether a request was not sent because the broker does not list its key. kgo does not export its error for
// that case. A second request to find out would double the wait for a broker that is down.
func lacksAPI(err error) bool {
	return errors.Is(err, protocol.ErrUnsupportedVersion) || strings.Contains(err.Error(), "broker is too old")
}
