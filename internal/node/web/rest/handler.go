package rest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/web"
)

const (
	// requestTimeout is the time limit for the brokers to serve one HTTP request.
	requestTimeout = 25 * time.Second
	// maxBodyBytes limits the size of a request with records, and of one record in a stream, unless the topic allows larger
	// records; see recordLimiter. The HTTP server separately limits how many requests one caller may have in progress.
	maxBodyBytes = 8 << 20
	// maxListBytes limits the body of a request that carries no records. The limit is lower because the lists in such a
	// body, for example of partitions, take far more memory when decoded than as text.
	maxListBytes = 1 << 20
	// maxListLength limits each list in such a body.
	maxListLength = 10_000
)

// Options of a Handler. All are required.
type Options struct {
	// Dial connects to the broker at an advertised address, or to this broker if the address is [Self]. Requests on the
	// connection have the caller's permissions.
	Dial func(ctx context.Context, who *request.Caller, address string) (net.Conn, error)
	// Address returns the host under which clients reach an HTTP listener of this broker, "" if it is not known. A consumer
	// must send all its requests to this same broker.
	Address func(listener string) string
	// Registry returns a client of the schema registry with the permissions of a caller.
	Registry func(who *request.Caller) (*sr.Client, error)
	Logger   *slog.Logger
	Memory   *mempool.Budget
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
	convertingOf web.KeyedSemaphore   // by caller; see maxConvertingOf
	bodies       bodyMemory
	dialing      web.KeyedSemaphore // by address of a broker; see maxDialing
}

// apiRequest is one request.
type apiRequest struct {
	*http.Request
	w     http.ResponseWriter
	h     *Handler
	who   *request.Caller
	query url.Values // has only parameters that the route names
}

// NewHandler returns the API.
func NewHandler(opts Options) *Handler {
	h := &Handler{opts: opts, converting: limit.NewFairSemaphore(maxConverting, maxWaiting)}
	h.clients.init()
	h.consumers.init(opts.Memory.Open(mempool.Tasks))
	h.bodies.pool.Memory = opts.Memory.Open(mempool.Tasks)
	for _, routes := range []map[string]endpoint{routesV2(), routesV3()} {
		for route, e := range routes {
			pattern, query, _ := strings.Cut(route, "?")
			parameters := strings.FieldsFunc(query, func(r rune) bool { return r == '&' })
			h.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { h.serve(w, r, e, parameters) })
		}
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
	if path, ok := strings.CutSuffix(r.URL.EscapedPath(), "/"); ok { // Confluent's API allows a slash at the end
		trimmed := *r.URL
		trimmed.Path, trimmed.RawPath = strings.TrimSuffix(r.URL.Path, "/"), path
		r = r.WithContext(r.Context())
		r.URL = &trimmed
	}
	if _, pattern := h.mux.Handler(r); pattern == "" {
		respond(w, r, nil, errorf(http.StatusNotFound, "There is no %s %.200s", r.Method, r.URL.Path))
		return
	}
	h.mux.ServeHTTP(w, r)
}

// CloseConsumers ends all consumers. They commit and leave their groups, so the broker must still be serving. If ctx ends first,
// CloseConsumers returns, and Close waits for the rest.
func (h *Handler) CloseConsumers(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.consumers.closeAll()
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// Close ends all consumers and clients.
func (h *Handler) Close() {
	h.consumers.closeAll()
	h.clients.closeAll()
}

func (h *Handler) serve(w http.ResponseWriter, r *http.Request, e endpoint, parameters []string) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	c := &apiRequest{Request: r.WithContext(ctx), w: w, h: h, who: web.CallerOf(r)}
	_, pattern, _ := strings.Cut(r.Pattern, " ")
	c.who.API = "REST " + r.Method + " " + pattern
	var body any
	var err error
	if c.query, err = parseQuery(r.URL.RawQuery, parameters); err == nil {
		err = c.checkPathClusterID()
	}
	if err == nil {
		body, err = e.response(c)
	}
	if body == responded {
		return
	}
	c.noteFailure(err)
	respond(w, r, body, clientError(err))
}

// responded is returned by a handler that has already written its response.
var responded any = &struct{ int }{}

// noContent is returned by a handler that succeeds without a result (status 204).
type noContent struct{}

// Error is the error that clients get.
type Error = web.Error

// Codes of Confluent's API.
const (
	codeTopicExists       = 40002
	codeUnauthenticated   = 40101
	codeForbidden         = 40301
	codeTopicNotFound     = 40401
	codePartitionNotFound = 40402
	codeInstanceNotFound  = 40403
	codeInstanceExists    = 40902
	codeIllegalState      = 40903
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
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// deniedf returns the error for a denied action.
func deniedf(a acl.Action, format string, args ...any) *Error {
	return &Error{Code: codeForbidden, Message: fmt.Sprintf(format, args...), Denied: &a}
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
		message := code.Description
		if rejection, ok := errors.AsType[*ops.Error](err); ok && rejection.Reason != "" {
			message = rejection.Reason // the broker's own words
		}
		switch code {
		case kerr.UnknownTopicOrPartition, kerr.UnknownTopicID:
			return errorf(codeTopicNotFound, "Topic not found.")
		case kerr.GroupIDNotFound:
			return errorf(http.StatusNotFound, "Consumer group not found.")
		case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed:
			return errorf(codeForbidden, "%s", message)
		case kerr.InvalidTopicException, kerr.InvalidPartitions, kerr.InvalidReplicationFactor, kerr.InvalidConfig, kerr.PolicyViolation, kerr.InvalidRequest,
			kerr.InvalidReplicaAssignment, kerr.SecurityDisabled, kerr.TopicDeletionDisabled, kerr.OffsetMetadataTooLarge:
			return errorf(http.StatusBadRequest, "%s", message)
		case kerr.TopicAlreadyExists:
			return errorf(codeTopicExists, "%s", message)
		}
		if code.Retriable {
			return errorf(codeKafkaRetriable, "%s", message)
		}
		return errorf(codeKafka, "%s", message)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, kgo.ErrRecordTimeout):
		return errorf(codeKafkaRetriable, "The cluster did not respond in time; the operation may have taken effect")
	}
	return errorf(codeKafkaRetriable, "The cluster is not available now: %v", err)
}

// isV3 reports whether a request is for v3 of the API.
func isV3(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/v3/") }

func respond(w http.ResponseWriter, r *http.Request, body any, err *Error) {
	status := http.StatusOK
	switch {
	case err != nil:
		body, status = err, err.Status()
	case body == noContent{}:
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if created, ok := body.(createdResponse); ok && err == nil {
		if created.location != "" {
			w.Header().Set("Location", created.location)
		}
		body, status = created.body, http.StatusCreated
		if body == nil {
			w.WriteHeader(status)
			return
		}
	}
	switch {
	case w.Header().Get("Content-Type") != "":
	case isV3(r):
		w.Header().Set("Content-Type", "application/json")
	default:
		w.Header().Set("Content-Type", "application/vnd.kafka.v2+json")
	}
	if text, ok := body.(encodedResponse); ok {
		w.Header().Set("Content-Length", strconv.Itoa(len(text))) // or a long response would end with a write of its own
		w.WriteHeader(status)
		w.Write(text)
		return
	}
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(body) // the client may have gone
}

// encodedResponse is a response whose JSON is written already.
type encodedResponse []byte

// createdResponse is a response with status 201.
type createdResponse struct {
	location string // may be empty
	body     any    // may be nil
}
