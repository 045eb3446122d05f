package brokertest

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/network"
)

const (
	keptRequests  = 200     // requests kept per client
	keptClients   = 100     // clients kept; the least recently active is dropped first
	keptBytes     = 8 << 10 // larger requests and responses are kept only as their size
	maxTextLength = 1000    // limit on the text of a described message
	maxElements   = 5       // list elements shown in a described message
)

// Request is a request that a broker received while recording was on.
type Request struct {
	Time     time.Time     // when the broker began to handle it
	Broker   int32         // id of that broker
	ClientID string        // client id in the request header
	API      string        // Kafka's name for the API, such as "Produce"
	Version  int16         // version of the request
	Message  string        // the fields of the request, without those that are 0 or empty
	Response string        // the fields of the response; "" if there was none
	Took     time.Duration // time until the response was ready; 0 if there was none
	Rule     int           // id of the rule that applied; 0 if none did
}

// String returns a line for the log of a test.
func (r Request) String() string {
	line := fmt.Sprintf("%s client %q to broker %d: %s v%d %s", r.Time.Format("15:04:05.000"), r.ClientID, r.Broker, r.API, r.Version, r.Message)
	if r.Rule != 0 {
		line += fmt.Sprintf(" | rule %d", r.Rule)
	}
	if r.Response == "" {
		return line + " | no response"
	}
	return fmt.Sprintf("%s | after %v: %s", line, r.Took.Round(10*time.Microsecond), r.Response)
}

// MarshalJSON implements [json.Marshaler].
func (r Request) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Time     time.Time `json:"time"`
		Broker   int32     `json:"broker"`
		ClientID string    `json:"clientId"`
		API      string    `json:"api"`
		Version  int16     `json:"version"`
		Message  string    `json:"message"`
		Response string    `json:"response,omitempty"`
		TookMs   float64   `json:"tookMs,omitempty"`
		Rule     int       `json:"rule,omitempty"`
	}{r.Time, r.Broker, r.ClientID, r.API, r.Version, r.Message, r.Response, float64(r.Took.Microseconds()) / 1000, r.Rule})
}

// recordedRequest is a request in the form in which it is kept. It is decoded when a test asks for it.
type recordedRequest struct {
	Request
	recorder *requestRecorder
	key      int16
	body     message

	// The response, guarded by requestRecorder.mu.
	responded bool
	response  message
}

// message is the body of a request or a response.
type message struct {
	bytes   []byte // nil if there were more than keptBytes
	size    int
	records []network.Attachment // for a response, the parts that were sent directly from log files
}

// requestRecorder keeps the newest requests of each client.
type requestRecorder struct {
	on atomic.Bool

	mu      sync.Mutex
	clients map[string][]*recordedRequest // by client id; the oldest first
}

// begin records a request that is about to be handled, and arranges to record its response too. It returns nil if recording is
// off.
func (rec *requestRecorder) begin(r *network.Request) *recordedRequest {
	if !rec.on.Load() {
		return nil
	}
	k := &recordedRequest{Request: Request{Time: time.Now(), Broker: receivingBrokerID(r), ClientID: r.ClientID,
		API: r.APIName(), Version: r.Version}, recorder: rec, key: r.Key, body: message{size: len(r.Body)}}
	if len(r.Body) <= keptBytes {
		k.body.bytes = slices.Clone(r.Body)
	}
	k.installResponseHook(r)
	rec.mu.Lock()
	defer rec.mu.Unlock()
	if rec.clients == nil {
		rec.clients = map[string][]*recordedRequest{}
	}
	list := append(rec.clients[k.ClientID], k)
	rec.clients[k.ClientID] = list[max(0, len(list)-keptRequests):]
	if len(rec.clients) > keptClients {
		oldest := k.ClientID
		for id, list := range rec.clients {
			if list[len(list)-1].Time.Before(rec.clients[oldest][len(rec.clients[oldest])-1].Time) {
				oldest = id
			}
		}
		delete(rec.clients, oldest)
	}
	return k
}

// installResponseHook installs a hook that records the request's response just before it is sent. It does not block.
func (k *recordedRequest) installResponseHook(r *network.Request) {
	r.InterceptResponse(func() {
		k.recordResponse(r)
		r.SendResponse()
	})
}

func (k *recordedRequest) recordResponse(r *network.Request) {
	k.recorder.mu.Lock()
	defer k.recorder.mu.Unlock()
	if k.responded = len(r.Encoded) > 0; k.responded {
		k.Took = time.Since(k.Time)
		k.response = message{size: len(r.Encoded)}
		if len(r.Encoded) <= keptBytes {
			k.response.bytes, k.response.records = slices.Clone(r.Encoded), slices.Clone(r.Attachments)
		}
	}
}

// noteRule notes the rule that applied to the request.
func (k *recordedRequest) noteRule(rule int) {
	k.recorder.mu.Lock()
	defer k.recorder.mu.Unlock()
	k.Rule = rule
}

// all returns the requests of all clients in the order of their times.
func (rec *requestRecorder) all() []Request {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	all := []Request{}
	for _, list := range rec.clients {
		for _, k := range list {
			r := k.Request
			r.Message, r.Response = k.describe()
			all = append(all, r)
		}
	}
	slices.SortStableFunc(all, func(a, b Request) int { return a.Time.Compare(b.Time) })
	return all
}

func (rec *requestRecorder) clear() {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.clients = nil
}

// describe decodes the request and its response.
func (k *recordedRequest) describe() (message, responseText string) {
	request := kmsg.RequestForKey(k.key)
	if request == nil {
		return fmt.Sprintf("{%d bytes}", k.body.size), ""
	}
	request.SetVersion(k.Version)
	message = k.body.describe(request.ReadFrom, request)
	if !k.responded {
		return message, ""
	}
	response := request.ResponseKind()
	response.SetVersion(k.Version)
	return message, k.response.withoutHeader(response.IsFlexible() && k.key != int16(kmsg.ApiVersions)).describe(response.ReadFrom, response)
}

// withoutHeader returns the body of a response, with zeros for the records that were sent from log files.
func (m message) withoutHeader(flexible bool) message {
	if m.bytes == nil {
		return m
	}
	header := 8
	if flexible {
		header++
	}
	var body []byte
	from := 0
	for i := range m.records {
		a := &m.records[i]
		body = append(body, m.bytes[from:a.At]...)
		body = append(body, make([]byte, a.Size())...)
		from = a.At
	}
	body = append(body, m.bytes[from:]...)
	return message{bytes: body[min(header, len(body)):], size: len(body)}
}

func (m message) describe(read func([]byte) error, into any) string {
	if m.bytes == nil || read(m.bytes) != nil {
		return fmt.Sprintf("{%d bytes}", m.size)
	}
	var text strings.Builder
	writeNonZeroFields(&text, reflect.ValueOf(into).Elem())
	if text.Len() > maxTextLength {
		return text.String()[:maxTextLength] + "…"
	}
	return text.String()
}

// writeNonZeroFields writes the fields of a message that are not 0 or empty. Of byte slices, such as records, it writes the length.
func writeNonZeroFields(w *strings.Builder, v reflect.Value) {
	switch {
	case w.Len() > maxTextLength:
	case v.Kind() == reflect.Pointer && !v.IsNil():
		writeNonZeroFields(w, v.Elem())
	case v.Kind() == reflect.Struct:
		w.WriteByte('{')
		separator := ""
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			if v.Field(i).IsZero() || name == "Version" || name == "UnknownTags" {
				continue
			}
			w.WriteString(separator + name + ":")
			writeNonZeroFields(w, v.Field(i))
			separator = " "
		}
		w.WriteByte('}')
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		fmt.Fprintf(w, "%d bytes", v.Len())
	case v.Kind() == reflect.Slice:
		w.WriteByte('[')
		for i := range min(v.Len(), maxElements) {
			if i > 0 {
				w.WriteByte(' ')
			}
			writeNonZeroFields(w, v.Index(i))
		}
		if v.Len() > maxElements {
			fmt.Fprintf(w, " … %d in all", v.Len())
		}
		w.WriteByte(']')
	case v.Kind() == reflect.String:
		fmt.Fprintf(w, "%q", v.String())
	default:
		fmt.Fprint(w, v.Interface())
	}
}

// RecordRequests records the requests of all clients until the test ends. If the test fails, the requests are written to its
// log, with their responses and the rules that applied. The newest 200 requests of each client are kept.
func (b *Broker) RecordRequests(t testing.TB) {
	b.recorder.on.Store(true)
	t.Cleanup(func() {
		b.recorder.on.Store(false)
		if t.Failed() {
			t.Log("Requests to the broker:")
			for _, r := range b.recorder.all() {
				t.Log(r)
			}
		}
		b.recorder.clear()
	})
}

// Requests returns what was recorded since RecordRequests or the last Reset, the oldest first.
func (b *Broker) Requests() []Request { return b.recorder.all() }
