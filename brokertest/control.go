package brokertest

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// openAPI describes the control API.
//
//go:embed openapi.json
var openAPI []byte

// maxControlBytes bounds the body of a request to the control API.
const maxControlBytes = 64 << 20

// Control returns the HTTP API of a broker, for tests that run in another process. It is described in docs/guides/testing.md and at
// GET /openapi.json. Calling Control turns on the recording of requests. The API is meant for loopback listeners, and
// rejects a request whose Host header names any other host.
func (b *Broker) Control() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /rules", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, b.Rules()) })
	mux.Handle("POST /rules", postHandler(http.StatusCreated, func(_ context.Context, r Rule) (any, error) { return b.rules.add(r) }))
	mux.HandleFunc("DELETE /rules", func(w http.ResponseWriter, _ *http.Request) {
		b.rules.removeAll()
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("DELETE /rules/{id}", func(w http.ResponseWriter, r *http.Request) {
		if id, err := strconv.Atoi(r.PathValue("id")); err != nil || !b.rules.remove(id) {
			http.Error(w, "no such rule", http.StatusNotFound)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("POST /reset", func(w http.ResponseWriter, _ *http.Request) {
		if err := b.reset(); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
	mux.HandleFunc("GET /requests", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, b.Requests()) })
	mux.Handle("POST /wait", postHandler(http.StatusNoContent, func(ctx context.Context, c Condition) (any, error) { return nil, b.await(ctx, c) }))
	now := func() any { return map[string]int64{"nowMs": b.Now().UnixMilli()} }
	mux.HandleFunc("GET /clock", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, now()) })
	mux.Handle("POST /clock", postHandler(http.StatusOK, func(_ context.Context, a advanceJSON) (any, error) {
		if a.AdvanceMs == nil || *a.AdvanceMs < 0 || *a.AdvanceMs > maxAhead.Milliseconds() {
			return nil, fmt.Errorf("advanceMs is required and must be between 0 and %d", maxAhead.Milliseconds())
		}
		err := b.advanceClock(time.Duration(*a.AdvanceMs) * time.Millisecond)
		return now(), err
	}))
	mux.Handle("POST /events", postHandler(http.StatusOK, func(ctx context.Context, e Event) (any, error) {
		id, err := b.triggerEvent(ctx, e)
		if id < 0 {
			return struct{}{}, err
		}
		return map[string]int32{"broker": id}, err
	}))
	mux.Handle("POST /topics",
		postHandler(http.StatusNoContent, func(ctx context.Context, t topicsJSON) (any, error) { return nil, b.createTopics(ctx, t.Topics) }))
	mux.HandleFunc("POST /topics/{topic}/records", func(w http.ResponseWriter, r *http.Request) {
		write := func(ctx context.Context, all []Record) (any, error) {
			return nil, b.appendRecords(ctx, r.PathValue("topic"), all)
		}
		postHandler(http.StatusNoContent, write)(w, r)
	})
	mux.HandleFunc("GET /topics/{topic}/records", func(w http.ResponseWriter, r *http.Request) {
		all, err := b.readRecords(r.Context(), r.PathValue("topic"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		writeJSON(w, http.StatusOK, all)
	})
	mux.HandleFunc("GET /openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Write(openAPI)
	})
	b.recorder.on.Store(true)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isLoopback(r.Host) || r.Header.Get("Origin") != "" {
			http.Error(w, "only programs on this machine may use the control API, through a loopback address", http.StatusForbidden)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// The bodies of POST /clock and POST /topics.
type (
	advanceJSON struct {
		AdvanceMs *int64 `json:"advanceMs"`
	}
	topicsJSON struct {
		Topics []Topic `json:"topics"`
	}
)

// postHandler returns a handler that calls f with the body of the request, and responds with status and f's result.
func postHandler[T any](status int, f func(context.Context, T) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var asked T
		var result any
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxControlBytes))
		if err == nil {
			err = decodeStrictly(body, &asked)
		}
		if err == nil {
			result, err = f(r.Context(), asked)
		}
		switch {
		case errors.Is(err, errNotReached):
			http.Error(w, err.Error(), http.StatusGatewayTimeout)
		case err != nil:
			if errors.Is(err, errStopped) || errors.Is(err, errAllStopped) {
				w.Header().Set("Barnabas-Error", "broker-down") // by this, Stop in the module testbroker knows that it has nothing to do
			}
			http.Error(w, err.Error(), http.StatusBadRequest)
		case status == http.StatusNoContent:
			w.WriteHeader(status)
		default:
			writeJSON(w, status, result)
		}
	}
}

// decodeStrictly is json.Unmarshal, but fields that v does not have are errors.
func decodeStrictly(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.New("there is more than one JSON value")
	}
	return nil
}

// isLoopback reports whether a Host header is a loopback address or localhost. This defeats DNS rebinding: another site can
// make its own name resolve to loopback, but the header then still has that name.
func isLoopback(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	addr, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return (err == nil && addr.Unmap().IsLoopback()) || strings.EqualFold(host, "localhost")
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client may be gone
}
