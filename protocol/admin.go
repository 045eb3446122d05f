package protocol

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol/schema"
)

// KeyAdmin is the key of BarnabasAdmin, the API for all that Kafka has no request for. Package adminapi has its methods.
const KeyAdmin int16 = schema.AdminKey

// RequestForKey is kmsg's function of that name, and also knows [KeyAdmin]. It returns nil for an unknown key.
func RequestForKey(key int16) kmsg.Request {
	if key == KeyAdmin {
		return new(AdminRequest)
	}
	return kmsg.RequestForKey(key)
}

// AdminRequest is a call of one method. It implements [kmsg.Request].
type AdminRequest struct {
	Version int16
	Method  string
	Cursor  []byte // the NextCursor of the page before; empty for the first page
	Body    []byte // JSON; it can hold secrets
}

// Key implements [kmsg.Request].
func (*AdminRequest) Key() int16 { return KeyAdmin }

// MaxVersion implements [kmsg.Request].
func (*AdminRequest) MaxVersion() int16 { return 0 }

// SetVersion implements [kmsg.Request].
func (m *AdminRequest) SetVersion(version int16) { m.Version = version }

// GetVersion implements [kmsg.Request].
func (m *AdminRequest) GetVersion() int16 { return m.Version }

// IsFlexible implements [kmsg.Request].
func (*AdminRequest) IsFlexible() bool { return false }

// ResponseKind implements [kmsg.Request].
func (m *AdminRequest) ResponseKind() kmsg.Response { return &AdminResponse{Version: m.Version} }

// AppendTo implements [kmsg.Request]. Like kmsg, it returns nil if a string is too long.
func (m *AdminRequest) AppendTo(dst []byte) []byte {
	if len(m.Method) > MaxStringBytes {
		return nil
	}
	dst = AppendString(dst, false, m.Method)
	dst = append(AppendBytesLength(dst, false, len(m.Cursor)), m.Cursor...)
	return append(AppendBytesLength(dst, false, len(m.Body)), m.Body...)
}

// ReadFrom implements [kmsg.Request]. Cursor and Body are views into src.
func (m *AdminRequest) ReadFrom(src []byte) error {
	r := NewReader(src)
	m.Method = string(r.String(false))
	m.Cursor = r.Bytes(false)
	m.Body = r.Bytes(false)
	return r.Err()
}

// AdminResponse is the result of a method, or one page of it. It implements [kmsg.Response].
type AdminResponse struct {
	Version        int16
	ThrottleMillis int32
	ErrorCode      int16
	ErrorMessage   *string
	NextCursor     []byte // empty on the last page
	Body           []byte // JSON; empty with an error
}

// Key implements [kmsg.Response].
func (*AdminResponse) Key() int16 { return KeyAdmin }

// MaxVersion implements [kmsg.Response].
func (*AdminResponse) MaxVersion() int16 { return 0 }

// SetVersion implements [kmsg.Response].
func (m *AdminResponse) SetVersion(version int16) { m.Version = version }

// GetVersion implements [kmsg.Response].
func (m *AdminResponse) GetVersion() int16 { return m.Version }

// IsFlexible implements [kmsg.Response].
func (*AdminResponse) IsFlexible() bool { return false }

// RequestKind implements [kmsg.Response].
func (m *AdminResponse) RequestKind() kmsg.Request { return &AdminRequest{Version: m.Version} }

// Throttle implements [kmsg.ThrottleResponse]. The client waits after the response (KIP-219).
func (m *AdminResponse) Throttle() (millis int32, afterResponse bool) { return m.ThrottleMillis, true }

// SetThrottle implements [kmsg.SetThrottleResponse].
func (m *AdminResponse) SetThrottle(millis int32) { m.ThrottleMillis = millis }

// AppendTo implements [kmsg.Response]. Like kmsg, it returns nil if a string is too long.
func (m *AdminResponse) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(m.ThrottleMillis))
	dst = binary.BigEndian.AppendUint16(dst, uint16(m.ErrorCode))
	switch {
	case m.ErrorMessage == nil:
		dst = AppendNullString(dst, false)
	case len(*m.ErrorMessage) > MaxStringBytes:
		return nil
	default:
		dst = AppendString(dst, false, *m.ErrorMessage)
	}
	dst = append(AppendBytesLength(dst, false, len(m.NextCursor)), m.NextCursor...)
	return append(AppendBytesLength(dst, false, len(m.Body)), m.Body...)
}

// ReadFrom implements [kmsg.Response]. NextCursor and Body are views into src.
func (m *AdminResponse) ReadFrom(src []byte) error {
	r := NewReader(src)
	m.ThrottleMillis = r.Int32()
	m.ErrorCode = r.Int16()
	m.ErrorMessage = nil
	if message, isNull := r.nullableString(false); !isNull {
		m.ErrorMessage = new(string(message))
	}
	m.NextCursor = r.Bytes(false)
	m.Body = r.Bytes(false)
	return r.Err()
}
