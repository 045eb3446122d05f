package kubernetes

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// podsAPI serves a StatefulSet whose pod template has the hash "old". pods returns a letter for each pod: r is ready, n is not ready,
// s is ready and stopping, m is missing, and a is not ready and annotated for a repair.
func podsAPI(t *testing.T, count int, pods func() string) *API {
	const ready = `"status": {"conditions": [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": "True"}]}`
	bodies := map[byte]string{
		'r': ready,
		'n': `"status": {"conditions": [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": "False"}]}`,
		's': `"metadata": {"deletionTimestamp": "2026-12-31T12:00:00Z"}, ` + ready,
		'a': `"metadata": {"annotations": {"barnabas/repair": "true"}}`,
	}
	return fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
		id, isPod := strings.CutPrefix(r.URL.Path, "/api/v1/namespaces/shop/pods/kafka-")
		if !isPod {
			fmt.Fprintf(w, `{"metadata": {"annotations": {"barnabas/pod-template": "old"}}, "spec": {"replicas": %d}}`, count)
			return
		}
		body, exists := bodies[pods()[id[0]-'0']]
		if !exists {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintf(w, "{%s}", body)
	})
}

func TestRestartIsRejectedWhileABrokerIsAway(t *testing.T) {
	for _, c := range []struct {
		name, pods, template string
		brokers              int
		rejection            string
	}{
		{"all are ready", "rrr", "new", 3, ""},
		{"the first is not ready", "nrr", "new", 3, "kafka-0 is not ready, and this change would restart kafka-2 first"},
		{"the second stops", "rsr", "new", 3, "kafka-1 is not ready"},
		{"the second is missing", "rmr", "new", 3, "kafka-1 is not ready"},
		{"a broker without a vote", "rrrnr", "new", 5, "kafka-3 is not ready, and this change would restart kafka-4 first"},
		{"the last and another", "nrrrn", "new", 5, "kafka-0 is not ready, and this change would restart kafka-3 first"},
		{"growth with a restart", "nrr", "new", 5, "kafka-0 is not ready"},
		{"growth without one", "nrr", "old", 5, ""},
		{"the last is replaced first", "rrn", "new", 3, ""},
		{"so are the last two", "rrrnn", "new", 5, ""},
		{"the broker goes anyway", "rrrnr", "new", 3, ""},
		{"the quorum is lost", "nnr", "new", 3, ""},
		{"a single broker", "n", "new", 1, ""},
		{"a repair", "arr", "new", 3, ""},
		{"a repair of only one", "arrnr", "new", 5, "kafka-3 is not ready"},
	} {
		api := podsAPI(t, len(c.pods), func() string { return c.pods })
		var calls strings.Builder
		err := Change{Name: "kafka", Brokers: c.brokers, PodTemplate: c.template}.Before(t.Context(), api, recordingRunner(&calls, 0), io.Discard)
		isAsExpected := err == nil
		if c.rejection != "" {
			isAsExpected = errors.Is(err, ErrRejected) && strings.Contains(err.Error(), c.rejection)
		}
		if !isAsExpected {
			t.Errorf("%s: error %v", c.name, err)
		}
	}
}

func TestRestartWaitsForABrokerThatReturns(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	api := podsAPI(t, 3, func() string {
		if requests.Add(1) == 1 {
			return "nrr"
		}
		return "rrr"
	})
	err := Change{Name: "kafka", Brokers: 3, PodTemplate: "new", Wait: time.Hour}.Before(t.Context(), api, nil, io.Discard)
	if err != nil || requests.Load() != 6 {
		t.Errorf("%d requests for pods, error %v", requests.Load(), err)
	}
}
