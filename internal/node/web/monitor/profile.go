package monitor

import (
	"fmt"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

const (
	profilePath       = "/debug/pprof/"
	maxProfileSeconds = 120
)

// addProfileRoutes adds the profiles under the paths that `go tool pprof` knows. It does not use net/http/pprof: that package
// registers itself with Go's default server as soon as it is linked, and it shows the command line, which may contain
// passwords.
func addProfileRoutes(mux *http.ServeMux) {
	mux.HandleFunc(profilePath+"{$}", func(w http.ResponseWriter, _ *http.Request) {
		names := []string{"profile?seconds=30", "trace?seconds=5"}
		for _, p := range pprof.Profiles() {
			names = append(names, p.Name())
		}
		slices.Sort(names)
		fmt.Fprintln(w, strings.Join(names, "\n"))
	})
	mux.HandleFunc(profilePath+"profile", func(w http.ResponseWriter, r *http.Request) {
		timedProfile(w, r, 30, func() error { return pprof.StartCPUProfile(w) }, pprof.StopCPUProfile)
	})
	mux.HandleFunc(profilePath+"trace", func(w http.ResponseWriter, r *http.Request) {
		timedProfile(w, r, 1, func() error { return trace.Start(w) }, trace.Stop)
	})
	mux.HandleFunc(profilePath+"{name}", func(w http.ResponseWriter, r *http.Request) {
		p := pprof.Lookup(r.PathValue("name"))
		if p == nil {
			http.NotFound(w, r)
			return
		}
		http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
		debug, _ := strconv.Atoi(r.URL.Query().Get("debug"))
		if debug == 0 {
			w.Header().Set("Content-Type", "application/octet-stream")
		}
		if p.Name() == "heap" && r.URL.Query().Get("gc") == "1" {
			runtime.GC() // so that the profile only shows memory in use
		}
		_ = p.WriteTo(w, debug) // the client may have gone
	})
}

// timedProfile records a profile for the time that the request asks for, or until the client disconnects.
func timedProfile(w http.ResponseWriter, r *http.Request, seconds int, start func() error, stop func()) {
	if s := r.URL.Query().Get("seconds"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 || n > maxProfileSeconds {
			http.Error(w, fmt.Sprintf("seconds must be between 1 and %d", maxProfileSeconds), http.StatusBadRequest)
			return
		}
		seconds = n
	}
	duration := time.Duration(seconds) * time.Second
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(duration + responseTimeout))
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := start(); err != nil {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	defer stop()
	_ = pace.Sleep(r.Context(), duration)
}
