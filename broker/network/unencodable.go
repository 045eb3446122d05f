package network

import (
	"bytes"
	"errors"
	"reflect"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ReplyUnencodable ends a request whose response cannot be encoded. err is the error from [protocol.AppendResponse]. The client gets
// UNKNOWN_SERVER_ERROR for each resource of the request, although the request may have taken effect. If the response has no place for an
// error code, or the request is no longer in memory, the connection is closed.
func (r *Request) ReplyUnencodable(err error) {
	r.Conn.logger().Error("a response cannot be encoded", "api", r.APIName(), "version", r.Version, "err", err)
	r.forgetCodes()
	r.CountCode(protocol.ErrUnknownServerError)
	body, ok := unencodableBody(r.Msg, err)
	if !ok {
		r.HangUp(err)
		return
	}
	r.Encoded = append(r.BeginResponse(r.Msg.IsFlexible()), body...)
	r.ReplyEncoded()
}

// unencodableBody encodes a response to req that reports err. It returns false if that is not possible. Some responses have no field for an
// error code, and a client would read them as a success. To detect that, unencodableBody also encodes the response with the code NONE, and
// checks that the bytes differ.
func unencodableBody(req kmsg.Request, err error) ([]byte, bool) {
	cause, ok := errors.AsType[*protocol.Error](err)
	if !ok || req == nil {
		return nil, false
	}
	encode := func(code protocol.ErrorCode) ([]byte, error) {
		resp := req.ResponseKind()
		fillRejection(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem(), code, cause.Message)
		resp.SetVersion(req.GetVersion())
		return protocol.AppendResponse(nil, resp)
	}
	failure, failureErr := encode(cause.Code)
	success, successErr := encode(protocol.None)
	if failureErr != nil || successErr != nil {
		return nil, false
	}
	return failure, !bytes.Equal(failure, success)
}
