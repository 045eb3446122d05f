package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/limit"
	"github.com/barnabas-broker/barnabas/internal/web"
)

// contentType is the content type of the responses of Confluent's registry.
const contentType = "application/vnd.schemaregistry.v1+json"

// bodyBytesPerSchemaByte gives the limit of a request body. A schema is sent as a JSON string, whose escapes can triple its
// length, and its references need room too.
const bodyBytesPerSchemaByte = 4

// Handler is the HTTP API. Its requests come from a [web.Server].
type Handler struct {
	store  *Store
	logger *slog.Logger
	mux    http.ServeMux
	turns  *limit.FairSemaphore // limits concurrent parsing and comparing of schemas; see [workLimiter]

	failing struct { // limits how often failures of the schemas topic are logged
		mu   sync.Mutex
		logs request.RetryLog
	}
}

// apiRequest is one request.
type apiRequest struct {
	*http.Request
	h       *Handler
	who     *request.Caller
	query   url.Values
	meter   *workMeter // measures the request's working time; nil if no request_percentage quota is set
	within  contextPrefix
	subject string // the subject in the path, qualified with its context; only the context if the path has no subject
}

// NewHandler returns the API over a store.
func NewHandler(store *Store, logger *slog.Logger) *Handler {
	h := &Handler{store: store, logger: logger, turns: limit.NewFairSemaphore(maxWorking, maxWaiting)}
	for pattern, answer := range map[string]func(*apiRequest) (any, error){
		"GET /{$}":           func(*apiRequest) (any, error) { return struct{}{}, nil },
		"GET /schemas/types": func(*apiRequest) (any, error) { return schemaTypes, nil },

		"GET /contexts":              (*apiRequest).listContexts,
		"DELETE /contexts/{context}": (*apiRequest).deleteContext,

		"GET /subjects":              (*apiRequest).listSubjects,
		"POST /subjects/{subject}":   (*apiRequest).lookUpVersionBySchema,
		"DELETE /subjects/{subject}": (*apiRequest).deleteSubject,

		"GET /subjects/{subject}/versions":                        (*apiRequest).listVersions,
		registerPattern:                                           (*apiRequest).register,
		"GET /subjects/{subject}/versions/{version}":              (*apiRequest).getVersion,
		"GET /subjects/{subject}/versions/{version}/schema":       (*apiRequest).getVersionText,
		"GET /subjects/{subject}/versions/{version}/referencedby": (*apiRequest).getReferencedBy,
		"DELETE /subjects/{subject}/versions/{version}":           (*apiRequest).deleteVersion,

		"GET /schemas":                   (*apiRequest).listSchemas,
		"GET /schemas/ids/{id}":          (*apiRequest).getSchema,
		"GET /schemas/ids/{id}/schema":   (*apiRequest).getSchemaText,
		"GET /schemas/ids/{id}/subjects": (*apiRequest).getSchemaSubjects,
		"GET /schemas/ids/{id}/versions": (*apiRequest).getSchemaVersions,
		"GET /schemas/guids/{guid}":      (*apiRequest).getSchemaByGUID,
		"GET /schemas/guids/{guid}/ids":  (*apiRequest).getIDsByGUID,

		"POST /compatibility/subjects/{subject}/versions":           (*apiRequest).checkCompatibility,
		"POST /compatibility/subjects/{subject}/versions/{version}": (*apiRequest).checkCompatibility,

		"GET /config":              (*apiRequest).getLevel,
		"PUT /config":              (*apiRequest).putLevel,
		"DELETE /config":           (*apiRequest).deleteLevel,
		"GET /config/{subject}":    (*apiRequest).getLevel,
		"PUT /config/{subject}":    (*apiRequest).putLevel,
		"DELETE /config/{subject}": (*apiRequest).deleteLevel,
		"GET /mode":                (*apiRequest).getMode,
		"GET /mode/{subject}":      (*apiRequest).getMode,
		"PUT /mode":                (*apiRequest).putMode,
		"DELETE /mode":             (*apiRequest).deleteMode,
		"PUT /mode/{subject}":      (*apiRequest).putMode,
		"DELETE /mode/{subject}":   (*apiRequest).deleteMode,

		// The newest serializers first ask for the subjects that are associated with a topic. This answer means that
		// there are none.
		"GET /associations/": func(*apiRequest) (any, error) { return nil, errorf(codeNoAssociation, "No association found.") },
	} {
		h.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { h.serve(w, r, answer) })
	}
	h.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		respond(w, nil, errorf(codeNotFound, "This registry has no %s %s", r.Method, r.URL.Path))
	})
	return h
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Some clients send an extra slash at the end of the path, or at its start if their base URL ends with one. Remove it
	// here. Otherwise the mux would redirect them, and they would resend a POST request as GET.
	sent := r.URL.EscapedPath()
	within, path, err := cutContextPrefix(sent)
	if err != nil {
		respond(w, nil, h.clientError(err))
		return
	}
	if !strings.HasPrefix(path, "/associations/") {
		path = "/" + strings.Trim(path, "/")
	}
	if within.isGiven && (strings.Contains(path, "//") || strings.Contains(path+"/", "/./") || strings.Contains(path+"/", "/../")) {
		// The mux would redirect to the clean path without the prefix, and so to the default context.
		respond(w, nil, errorf(codeNotFound, "This registry has no %s %s", r.Method, r.URL.Path))
		return
	}
	if path != sent {
		if u, err := url.ParseRequestURI(path); err == nil {
			u.RawQuery = r.URL.RawQuery
			r = r.WithContext(context.WithValue(r.Context(), prefixKey{}, within))
			r.URL = u
		}
	}
	h.mux.ServeHTTP(w, r)
}

func (h *Handler) serve(w http.ResponseWriter, r *http.Request, answer func(*apiRequest) (any, error)) {
	c := &apiRequest{Request: r, h: h, who: web.CallerOf(r), query: r.URL.Query()}
	c.within, _ = r.Context().Value(prefixKey{}).(contextPrefix)
	c.subject = qualifySubject(c.within.context, r.PathValue("subject"))
	_, pattern, _ := strings.Cut(r.Pattern, " ")
	c.who.API = "SchemaRegistry " + r.Method + " " + pattern
	if err := c.throttle(); err != nil {
		respond(w, nil, h.clientError(err))
		return
	}
	defer c.chargeQuota()
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	c.Request = r.WithContext(ctx)
	var body any
	var err error
	if given := r.PathValue("subject"); given != "" {
		err = checkSubject(c.within.context, given, strings.Contains(pattern, "/subjects/"))
	}
	if err == nil {
		body, err = answer(c)
	}
	respond(w, body, h.clientError(err))
}

// clientError returns the error that the client gets.
func (h *Handler) clientError(err error) *Error {
	var e *Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &e):
		return e
	case errors.Is(err, context.Canceled):
		return errorf(codeStoreFailed, "The request was cancelled")
	}
	h.failing.mu.Lock()
	if h.failing.logs.IsDue() {
		h.logger.Warn("the schemas topic cannot be used", "err", err)
	}
	h.failing.mu.Unlock()
	if errors.Is(err, context.DeadlineExceeded) {
		return errorf(codeStoreTimedOut, "The operation timed out; it may have been carried out")
	}
	return errorf(codeStoreFailed, "Error in the backend data store; the broker's log says more")
}

func respond(w http.ResponseWriter, body any, err *Error) {
	status := http.StatusOK
	if err != nil {
		body, status = err, err.Status()
	}
	if body == (noContent{}) {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	w.Header().Set("Content-Type", contentType)
	if list, ok := body.(versionList); ok {
		list.writeTo(w)
		return
	}
	encoded := append(mustEncode(body), '\n')
	w.Header().Set("Content-Length", strconv.Itoa(len(encoded)))
	w.WriteHeader(status)
	w.Write(encoded)
}

// noContent is the result of a request that succeeds without a response body (HTTP 204).
type noContent struct{}

// versionList is a response that contains whole schemas. Together they can take hundreds of megabytes, so they are encoded
// and written one at a time.
type versionList []*Version

func (l versionList) writeTo(w io.Writer) {
	next := "["
	for _, v := range l {
		if _, err := io.WriteString(w, next); err != nil {
			return
		}
		next = ","
		w.Write(mustEncode(toVersionAnswer(v)))
	}
	io.WriteString(w, strings.TrimSuffix(next, ",")+"]\n")
}

func (c *apiRequest) newWorkLimiter() workLimiter {
	return workLimiter{c.h.turns, c.who.Client(), c.meter}
}

// auditResource names the subject of a change for the audit log.
func (c *apiRequest) auditResource() string {
	if isContext(c.subject) {
		return "Subject:" + c.subject + "*"
	}
	return "Subject:" + c.subject
}

// boolParameter reports whether a parameter is true. It ignores case, because Python clients write True.
func (c *apiRequest) boolParameter(name string) bool {
	return strings.EqualFold(c.query.Get(name), "true")
}

// refresh brings the State up to date. Once the State has been loaded, it waits only as long as a leader change should
// take. The first load has no such limit, because reading a large topic may take longer.
func (c *apiRequest) refresh() error {
	defer c.meter.set(c.meter.set(false))
	ctx := c.Context()
	if c.h.store.IsLoaded() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, leaderChange)
		defer cancel()
	}
	return c.h.store.Refresh(ctx)
}

// withFreshState calls fn with a State that contains everything written before the request. If the topic cannot be read now, it uses
// the last known State, because most requests are for old schemas, and producers and consumers cannot start without them.
// An error from fn may then be due to the stale State, so view returns the read error instead.
func (c *apiRequest) withFreshState(fn func(*State) error) (err error) {
	outdated := c.refresh()
	if outdated != nil && !c.h.store.IsLoaded() {
		return outdated
	}
	c.h.store.View(func(s *State) { err = fn(s) })
	if err != nil && outdated != nil {
		return outdated
	}
	return err
}

// versionInPath returns the version number in the path.
func (c *apiRequest) versionInPath() (int, error) {
	text := c.PathValue("version")
	if text == "latest" || text == "-1" {
		return latest, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > math.MaxInt32 {
		return 0, errorf(codeInvalidVersion, "The specified version '%.100s' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\"", text)
	}
	return n, nil
}

// paginate returns the part of a list that the parameters limit and offset select.
func paginate[T any](c *apiRequest, list []T) []T {
	number := func(name string) int {
		n, err := strconv.Atoi(c.query.Get(name))
		if err != nil {
			return -1
		}
		return n
	}
	list = list[min(max(0, number("offset")), len(list)):]
	if limit := number("limit"); limit >= 0 {
		list = list[:min(limit, len(list))]
	}
	if list == nil {
		return []T{} // [], not null
	}
	return list
}

// readBody reads the body of a request: an object.
func (c *apiRequest) readBody() (map[string]json.RawMessage, error) {
	if t := c.Header.Get("Content-Type"); t != "" {
		switch kind, _, _ := mime.ParseMediaType(t); kind {
		case contentType, "application/vnd.schemaregistry+json", "application/json", "application/octet-stream":
		default:
			return nil, errorf(codeUnsupportedContent, "HTTP 415 Unsupported Media Type: %.100s", t)
		}
	}
	maxBodyBytes := int64(bodyBytesPerSchemaByte * c.parseOptions().Limit())
	c.meter.set(false)
	data, err := io.ReadAll(http.MaxBytesReader(nil, c.Body, maxBodyBytes))
	c.meter.set(true)
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return nil, errorf(codeSchemaTooLarge, "The request has more than %d bytes", maxBodyBytes)
	case err != nil:
		return nil, errorf(codeUnprocessable, "The request's body cannot be read")
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(data, &fields); err != nil || fields == nil {
		return nil, errorf(codeUnprocessable, "The request's body is not a JSON object")
	}
	return fields, nil
}

// isEmpty reports whether a field has no content. Clients send such fields for features that they do not use.
func isEmpty(value json.RawMessage) bool {
	switch string(bytes.TrimSpace(value)) {
	case "", "null", "false", `""`, "[]", "{}", "0", "-1":
		return true
	}
	return false
}
