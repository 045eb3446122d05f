package faultystore

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Fault is one way in which a request goes wrong. A request can have several.
type Fault string

// The faults.
const (
	Fail         Fault = "fail"          // the response is 409, 429, 500 or 503, and the request has no effect
	Hang         Fault = "hang"          // no response and no effect; the next Set breaks the connection
	HangInBody   Fault = "hang in body"  // the response to a read or a list hangs after its first half
	CutBody      Fault = "cut body"      // the connection breaks after the first half of such a response
	Slow         Fault = "slow"          // the request takes effect after Delay, even if the client has given up
	LoseResponse Fault = "lose response" // the request takes effect, and the connection breaks
	KeepHalf     Fault = "keep half"     // a PUT stores the first half of the object, and the connection breaks
	AckHalf      Fault = "ack half"      // a PUT stores the first half and succeeds, as before a power cut of the server
	IgnoreRange  Fault = "ignore range"  // a read gets the whole object
	ListLate     Fault = "list late"     // a list lacks the objects that were written within Lateness
	ListUnsorted Fault = "list unsorted" // a page of a list is shuffled, and has an entry twice
)

// All lists the faults.
var All = []Fault{Fail, Hang, HangInBody, CutBody, Slow, LoseResponse, KeepHalf, AckHalf, IgnoreRange, ListLate, ListUnsorted}

// Chances gives faults their probability for each request that they apply to, from 0 to 1.
type Chances map[Fault]float64

// Options of a Proxy.
type Options struct {
	Seed     uint64
	Delay    time.Duration // of Slow; 1 s
	Lateness time.Duration // of ListLate; 1 s
}

// Proxy is a running proxy. Clients use the certificate and the credentials of the server behind it.
type Proxy struct {
	Endpoint string // https://127.0.0.1:port

	store *peers.ObjectStore
	opts  Options
	stop  func()

	mu       sync.Mutex
	random   *rand.Rand
	chances  Chances
	changed  chan struct{} // closed by the next Set
	injected map[Fault]int
	written  map[string]time.Time // by key, when its PUT was passed on
}

// Start starts a proxy without faults.
func Start(store *peers.ObjectStore, o Options) (p *Proxy, err error) {
	o.Delay, o.Lateness = cmp.Or(o.Delay, time.Second), cmp.Or(o.Lateness, time.Second)
	p = &Proxy{store: store, opts: o, random: rand.New(rand.NewPCG(o.Seed, 0)), changed: make(chan struct{}),
		injected: map[Fault]int{}, written: map[string]time.Time{}}
	p.Endpoint, p.stop, err = store.ServeTLS(http.HandlerFunc(p.serve))
	return p, err
}

// Settings returns the settings with which a broker uses a prefix in the bucket through the proxy.
func (p *Proxy) Settings(prefix string) map[string]string {
	settings := p.store.Settings(prefix)
	settings["barnabas.remote.storage.endpoint"] = p.Endpoint
	return settings
}

// Set replaces the chances, and ends the waits of requests that hang or are slow. Set(nil) ends all faults.
func (p *Proxy) Set(chances Chances) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.changed)
	p.chances, p.changed = maps.Clone(chances), make(chan struct{})
}

// Injected returns how often each fault has happened.
func (p *Proxy) Injected() map[Fault]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.injected)
}

// Close stops the proxy, but not the server behind it.
func (p *Proxy) Close() {
	p.stop()
	p.Set(nil)
}

// draw decides whether a fault happens now.
func (p *Proxy) draw(f Fault) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	happens := p.random.Float64() < p.chances[f]
	if happens {
		p.injected[f]++
	}
	return happens
}

func breakConnection() { panic(http.ErrAbortHandler) }

func (p *Proxy) serve(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	changed, failure := p.changed, []int{409, 429, 500, 503}[p.random.IntN(4)]
	p.mu.Unlock()
	hang := func() {
		select {
		case <-changed:
		case <-r.Context().Done():
		}
		breakConnection()
	}
	body, err := io.ReadAll(r.Body)
	switch {
	case err != nil:
		breakConnection()
	case p.draw(Fail):
		http.Error(w, "<Error><Code>InternalError</Code><Message>injected fault</Message></Error>", failure)
		return
	case p.draw(Hang):
		hang()
	case p.draw(Slow):
		select {
		case <-changed:
		case <-time.After(p.opts.Delay):
		}
	}
	keepsHalf := r.Method == http.MethodPut && p.draw(KeepHalf)
	if keepsHalf || (r.Method == http.MethodPut && p.draw(AckHalf)) {
		body = body[:len(body)/2]
	}
	resp, respBody, err := p.forward(r, body)
	if err != nil || keepsHalf || p.draw(LoseResponse) {
		breakConnection()
	}
	if r.URL.Query().Has("list-type") {
		respBody = p.distortList(respBody, p.draw(ListLate), p.draw(ListUnsorted))
		resp.Header.Set("Content-Length", strconv.Itoa(len(respBody)))
	}
	maps.Copy(w.Header(), resp.Header)
	w.WriteHeader(resp.StatusCode)
	hangs := r.Method == http.MethodGet && p.draw(HangInBody)
	if hangs || (r.Method == http.MethodGet && p.draw(CutBody)) {
		w.Write(respBody[:len(respBody)/2])
		http.NewResponseController(w).Flush()
		if hangs {
			hang()
		}
		breakConnection()
	}
	w.Write(respBody)
}

// forward passes a request on. It keeps the client's signature unless a fault changes the request.
func (p *Proxy) forward(r *http.Request, body []byte) (resp *http.Response, respBody []byte, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out, err := http.NewRequestWithContext(ctx, r.Method, p.store.Endpoint+r.RequestURI, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	if int64(len(body)) < r.ContentLength || (r.Header.Get("Range") != "" && p.draw(IgnoreRange)) {
		if err := p.store.Sign(out); err != nil {
			return nil, nil, err
		}
	} else {
		out.Host, out.Header = r.Host, r.Header.Clone()
	}
	if r.Method == http.MethodPut {
		p.mu.Lock()
		p.written[strings.TrimPrefix(r.URL.Path, "/"+p.store.Bucket+"/")] = time.Now()
		p.mu.Unlock()
	}
	if resp, err = p.store.Transport.RoundTrip(out); err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	respBody, err = io.ReadAll(resp.Body)
	return resp, respBody, err
}

var listEntry = regexp.MustCompile(`(?s)<Contents>.*?<Key>(.*?)</Key>.*?</Contents>`)

func (p *Proxy) distortList(page []byte, isLate, isUnsorted bool) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.written, func(_ string, at time.Time) bool { return time.Since(at) > p.opts.Lateness })
	first := bytes.Index(page, []byte("<Contents>"))
	if first < 0 || (!isLate && !isUnsorted) {
		return page
	}
	var entries [][]byte
	for _, match := range listEntry.FindAllSubmatch(page, -1) {
		if _, isNew := p.written[string(match[1])]; !isLate || !isNew {
			entries = append(entries, match[0])
		}
	}
	if isUnsorted && len(entries) > 0 {
		entries = append(entries, entries[0])
		p.random.Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
	}
	return slices.Concat(page[:first], slices.Concat(entries...), listEntry.ReplaceAll(page[first:], nil))
}
