package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/limit"
	"github.com/barnabas-broker/barnabas/internal/web"
)

const (
	// patience is the time limit for the brokers to serve one HTTP request.
	patience = 25 * time.Second
	// maxBodyBytes limits the size of a request body. The HTTP server separately limits how many requests one caller
	// may have in progress.
	maxBodyBytes = 8 << 20
	// maxListBytes limits the body of a request that carries no records. The limit is lower because the lists in such a
	// body, for example of partitions, take far more memory when decoded than as text.
	maxListBytes = 1 << 20
)

// Options of a Handler. All are required.
type Options struct {
	// Dial connects to the broker at an advertised address, or to this broker if the address is [Self]. Requests on the
	// connection have the caller's rights.
	Dial func(ctx context.Context, who *request.Caller, address string) (net.Conn, error)
	// Address returns the host under which clients reach an HTTP listener of this broker, "" if it is not known. A consumer
	// must send all its requests to this same broker.
	Address func(listener string) string
	// Registry returns a client of the schema registry with the rights of a caller.
	Registry func(who *request.Caller) (*sr.Client, error)
	Logger   *slog.Logger
}

// Self is the address of this broker for Options.Dial.
const Self = "this-broker:1"

// Handler is the HTTP API. Its requests come from a [web.Server].
type Handler struct {
	opts         Options
	mux          http.ServeMux
	clients      clientCache
	consumers    consumerTable
	converting   *limit.FairSemaphore // limits concurrent conversions with schemas; see maxConverting
	convertingOf keyedSemaphore       // by caller; see maxConvertingOf
	dialing      keyedSemaphore       // by address of a broker; see maxDialing
}

// apiRequest is one request.
type apiRequest struct {
	*http.Request
	w   http.ResponseWriter
	h   *Handler
	who *request.Caller
}

// NewHandler returns the API.
func NewHandler(opts Options) *Handler {
	h := &Handler{opts: opts, converting: limit.NewFairSemaphore(maxConverting, maxWaiting)}
	h.convertingOf.size, h.dialing.size = maxConvertingOf, maxDialing
	h.clients.init()
	h.consumers.init()
	for pattern, answer := range map[string]func(*apiRequest) (any, error){
		"GET /brokers": (*apiRequest).brokers,
		"GET /topics":  (*apiRequest).topics,

		"GET /topics/{topic}":                                (*apiRequest).topicWithConfigs,
		"POST /topics/{topic}":                               (*apiRequest).produce,
		"GET /topics/{topic}/partitions":                     (*apiRequest).partitions,
		"GET /topics/{topic}/partitions/{partition}":         (*apiRequest).partition,
		"POST /topics/{topic}/partitions/{partition}":        (*apiRequest).produce,
		"GET /topics/{topic}/partitions/{partition}/offsets": (*apiRequest).partitionOffsets,

		"POST /consumers/{group}":                                          (*apiRequest).createConsumer,
		"DELETE /consumers/{group}/instances/{instance}":                   (*apiRequest).deleteConsumer,
		"GET /consumers/{group}/instances/{instance}/subscription":         (*apiRequest).subscription,
		"POST /consumers/{group}/instances/{instance}/subscription":        (*apiRequest).subscribe,
		"DELETE /consumers/{group}/instances/{instance}/subscription":      (*apiRequest).unsubscribe,
		"GET /consumers/{group}/instances/{instance}/assignments":          (*apiRequest).assignments,
		"POST /consumers/{group}/instances/{instance}/assignments":         (*apiRequest).assignPartitions,
		"POST /consumers/{group}/instances/{instance}/positions":           (*apiRequest).seek,
		"POST /consumers/{group}/instances/{instance}/positions/beginning": (*apiRequest).seekToBeginning,
		"POST /consumers/{group}/instances/{instance}/positions/end":       (*apiRequest).seekToEnd,
		"GET /consumers/{group}/instances/{instance}/records":              (*apiRequest).pollRecords,
		"GET /consumers/{group}/instances/{instance}/offsets":              (*apiRequest).committedOffsets,
		"POST /consumers/{group}/instances/{instance}/offsets":             (*apiRequest).commitOffsets,

		"GET /v3/clusters":                                     (*apiRequest).clustersV3,
		"GET /v3/clusters/{cluster}":                           (*apiRequest).clusterV3,
		"GET /v3/clusters/{cluster}/topics":                    (*apiRequest).topicsV3,
		"POST /v3/clusters/{cluster}/topics":                   (*apiRequest).createTopicV3,
		"GET /v3/clusters/{cluster}/topics/{topic}":            (*apiRequest).topicV3,
		"DELETE /v3/clusters/{cluster}/topics/{topic}":         (*apiRequest).deleteTopicV3,
		"POST /v3/clusters/{cluster}/topics/{topic}/records":   (*apiRequest).produceV3,
		"GET /v3/clusters/{cluster}/topics/{topic}/partitions": (*apiRequest).partitionsV3,
	} {
		h.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { h.serve(w, r, answer) })
	}
	return h
}

// Serves reports whether a path belongs to this API. All other paths belong to the schema registry.
func Serves(path string) bool {
	first, _, _ := strings.Cut(strings.TrimLeft(path, "/"), "/")
	return first == "topics" || first == "brokers" || first == "consumers" || first == "v3"
}

// ServeHTTP implements [http.Handler].
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if _, pattern := h.mux.Handler(r); pattern == "" {
		respond(w, r, nil, errorf(http.StatusNotFound, "There is no %s %.200s", r.Method, r.URL.Path))
		return
	}
	h.mux.ServeHTTP(w, r)
}

// Close ends all consumers and clients.
func (h *Handler) Close() {
	h.consumers.closeAll()
	h.clients.closeAll()
}

func (h *Handler) serve(w http.ResponseWriter, r *http.Request, answer func(*apiRequest) (any, error)) {
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	c := &apiRequest{Request: r.WithContext(ctx), w: w, h: h, who: web.CallerOf(r)}
	_, pattern, _ := strings.Cut(r.Pattern, " ")
	c.who.API = "REST " + r.Method + " " + pattern
	body, err := answer(c)
	if body == answered {
		return
	}
	respond(w, r, body, clientError(err))
}

// answered is returned by a handler that has already written its response.
var answered any = &struct{ int }{}

// noContent is returned by a handler that succeeds without a result (status 204).
type noContent struct{}

// Error is a response that refuses a request, with an error code of Confluent's API. In a code of five digits, the first three are the HTTP status.
type Error struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Codes of Confluent's API.
const (
	codeUnauthenticated   = 40101
	codeForbidden         = 40301
	codeTopicNotFound     = 40401
	codePartitionNotFound = 40402
	codeInstanceNotFound  = 40403
	codeInstanceExists    = 40901
	codeWrongFormat       = 40601
	codeUnprocessable     = 422
	codeNoKeySchema       = 42201
	codeNoValueSchema     = 42202
	codeConversion        = 42203
	codeInvalidSchema     = 42205
	codeSchemaNotFound    = 42207
	codeKafka             = 50002
	codeKafkaRetriable    = 50003
)

func errorf(code int, format string, args ...any) *Error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// clientError returns the error that the client gets.
func clientError(err error) *Error {
	if err == nil {
		return nil
	}
	var own *Error
	var code *kerr.Error
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, &code):
		switch code {
		case kerr.UnknownTopicOrPartition, kerr.UnknownTopicID:
			return errorf(codeTopicNotFound, "Topic not found.")
		case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed:
			return errorf(codeForbidden, "%s", code.Description)
		case kerr.InvalidTopicException, kerr.InvalidPartitions, kerr.InvalidReplicationFactor, kerr.InvalidConfig, kerr.PolicyViolation, kerr.InvalidRequest, kerr.InvalidReplicaAssignment:
			return errorf(http.StatusBadRequest, "%s", code.Description)
		case kerr.TopicAlreadyExists:
			return errorf(http.StatusBadRequest, "%s", code.Description)
		}
		if code.Retriable {
			return errorf(codeKafkaRetriable, "%s", code.Description)
		}
		return errorf(codeKafka, "%s", code.Description)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, kgo.ErrRecordTimeout):
		return errorf(codeKafkaRetriable, "The cluster did not answer in time; the operation may have been carried out")
	}
	return errorf(codeKafkaRetriable, "The cluster is not available now: %v", err)
}

// isV3 reports whether a request is for v3 of the API.
func isV3(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/v3/") }

func respond(w http.ResponseWriter, r *http.Request, body any, err *Error) {
	status := http.StatusOK
	switch {
	case err != nil:
		if body, status = err, err.Code; status >= 10000 {
			status /= 100
		}
	case body == noContent{}:
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if created, ok := body.(createdResponse); ok {
		body, status = created.body, http.StatusCreated
	}
	switch {
	case w.Header().Get("Content-Type") != "":
	case isV3(r):
		w.Header().Set("Content-Type", "application/json")
	default:
		w.Header().Set("Content-Type", "application/vnd.kafka.v2+json")
	}
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.Encode(body)
}

// createdResponse is an answer with status 201.
type createdResponse struct{ body any }

// decodeJSONBody reads the body as JSON.
func (c *apiRequest) decodeJSONBody(into any) error {
	d := json.NewDecoder(http.MaxBytesReader(c.w, c.Body, maxListBytes))
	d.UseNumber()
	if err := d.Decode(into); !errors.Is(err, io.EOF) {
		return bodyError(err)
	}
	return nil
}

// bodyError converts an error from reading the request body to the error for the client. It returns nil if err is nil.
func bodyError(err error) error {
	if _, isOwn := errors.AsType[*Error](err); err == nil || isOwn {
		return err
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errorf(http.StatusRequestEntityTooLarge, "The request is larger than %d bytes", large.Limit)
	}
	return errorf(http.StatusBadRequest, "The request is not valid for this path: %.1000v", err)
}
