package testbroker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// transport sends the calls of the control API. The default transport would not do: tests replace it with mocks, and its idle
// connections have goroutines, which a check for leaks would report.
var transport = &http.Transport{DisableKeepAlives: true}

// rejection is the error of a call that the program has rejected.
type rejection struct {
	status       int
	message      string
	isBrokerDown bool // the call needs a broker that is not running
}

// Error returns the program's message.
func (r *rejection) Error() string { return r.message }

// call calls the control API with body as JSON, and decodes the response into result. Both may be nil. It has no timeout,
// because the program limits each of its waits.
func (c *cluster) call(method, path string, body, result any) error {
	return c.callContext(context.Background(), method, path, body, result)
}

func (c *cluster) callContext(ctx context.Context, method, path string, body, result any) error {
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return fmt.Errorf("%s %s: %w", method, path, err)
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, c.process.ready.Control+path, &encoded)
	if err != nil {
		return err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("the broker does not respond to %s %s: %w", method, path, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return fmt.Errorf("read the response to %s %s: %w", method, path, err)
	case response.StatusCode >= http.StatusMultipleChoices:
		return &rejection{status: response.StatusCode, message: strings.TrimSpace(string(text)),
			isBrokerDown: response.Header.Get("Barnabas-Error") == "broker-down"}
	case result == nil:
		return nil
	}
	return json.Unmarshal(text, result)
}

// milliseconds converts a duration for the control API. It rounds away from 0: otherwise a fraction of a millisecond would
// become 0, which means "not set".
func milliseconds(d time.Duration) int64 {
	ms := d.Milliseconds()
	switch rest := d % time.Millisecond; {
	case rest > 0:
		ms++
	case rest < 0:
		ms--
	}
	return ms
}
