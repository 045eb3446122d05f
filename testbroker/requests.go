package testbroker

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// Request is a request that a broker received.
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

// RecordRequests prints the requests that clients send from now on, with their responses and the rules that applied, if the test
// fails. The newest 200 requests of each client are kept. The test that has called [Start] prints them without this call.
func (b *Broker) RecordRequests(t testing.TB) {
	t.Helper()
	now := time.Now()
	b.recordedSince.Store(&now)
	if t == b.t {
		return
	}
	t.Cleanup(func() {
		t.Helper()
		if hasFailed(t) {
			b.printRequests(t, now)
		}
	})
}

// Requests returns the requests since the start, or since the last call of RecordRequests or Reset, the oldest first.
func (b *Broker) Requests() []Request {
	b.test().Helper()
	var since time.Time
	if recorded := b.recordedSince.Load(); recorded != nil {
		since = *recorded
	}
	requests, err := b.requestsSince(context.Background(), since)
	b.failOnError(err)
	return requests
}

func (c *cluster) requestsSince(ctx context.Context, since time.Time) ([]Request, error) {
	var all []struct {
		Request
		TookMs float64
	}
	err := c.callContext(ctx, "GET", "/requests", nil, &all)
	requests := []Request{}
	for _, r := range all {
		if !r.Time.Before(since) {
			r.Took = time.Duration(r.TookMs * float64(time.Millisecond))
			requests = append(requests, r.Request)
		}
	}
	return requests, err
}

// printTimeout limits the wait for the requests of a failed test. The test may have failed because the broker hangs.
const printTimeout = 10 * time.Second

func (c *cluster) printRequests(t testing.TB, since time.Time) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), printTimeout)
	defer cancel()
	requests, err := c.requestsSince(ctx, since)
	if err != nil {
		t.Log(err)
		return
	}
	lines := []string{"Requests to the broker:"}
	for _, r := range requests {
		lines = append(lines, r.String())
	}
	t.Log(strings.Join(lines, "\n"))
}
