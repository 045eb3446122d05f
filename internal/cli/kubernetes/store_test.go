package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestStoreChangesOnlyAfterTheMove(t *testing.T) {
	settings := func(connect, voters string) Variables {
		return Variables{"KAFKA_ZOOKEEPER_CONNECT": connect, "KAFKA_CONTROLLER_QUORUM_VOTERS": voters}
	}
	own, zooKeeper, prepared := settings("", "0@a:9093"), settings("zk:2181/a", ""), settings("zk:2181/a", "0@a:9093")
	const (
		stays   = `{"state": "serving"}, {"state": "serving"}, {"state": "serving"}`
		left    = `{"state": "serving", "metadata": "leader"}, {"state": "serving", "metadata": "voter"}, {"state": "serving", "metadata": "voter"}`
		oneDown = `{"state": "serving", "metadata": "leader"}, {"state": "serving", "metadata": "voter"}, {"state": "offline", "metadata": "behind"}`
	)
	for _, c := range []struct {
		name            string
		from, to        Variables // from is nil if there is no StatefulSet
		replicas, ready int
		brokers         string // of cluster status; empty: no response
		want            string // the beginning of the error
	}{
		{"installation", nil, zooKeeper, 3, 0, "", ""},
		{"to ZooKeeper", own, zooKeeper, 3, 3, "", "rejected: zookeeper.connect cannot be added"},
		{"to ZooKeeper while stopped", own, zooKeeper, 0, 0, "", "rejected: zookeeper.connect cannot be added"},
		{"rollback after the move", own, prepared, 3, 3, left, "rejected: zookeeper.connect cannot be added"},
		{"from ZooKeeper", zooKeeper, own, 3, 3, stays, "rejected: zookeeper.connect cannot be removed"},
		{"from ZooKeeper while stopped", zooKeeper, own, 0, 0, "", "rejected: zookeeper.connect cannot be removed"},
		{"other servers", zooKeeper, settings("new:2181/a", ""), 3, 3, "", ""},
		{"another path", zooKeeper, settings("zk:2181/b", ""), 3, 3, "", "rejected: the path"},
		{"a path is corrected", zooKeeper, settings("zk:2181/b", ""), 3, 0, "", ""},
		{"preparation", zooKeeper, prepared, 3, 3, "", ""},
		{"repair while prepared", prepared, prepared, 3, 0, "", ""},
		{"preparation is undone", prepared, zooKeeper, 3, 3, stays, ""},
		{"undone too late", prepared, zooKeeper, 3, 3, left, "rejected: the cluster has left"},
		{"only prepared", prepared, own, 3, 3, stays, "rejected: zookeeper.connect cannot be removed: the cluster has not left"},
		{"a broker may have missed the move", prepared, own, 3, 3, oneDown, "rejected: zookeeper.connect cannot be removed while only 2 of 3"},
		{"no proof", prepared, own, 3, 0, "", "only the running cluster"},
		{"after the move", prepared, own, 3, 3, left, ""},
	} {
		api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
			if c.from == nil || !strings.HasSuffix(r.URL.Path, "/statefulsets/kafka") {
				http.NotFound(w, r)
				return
			}
			var env []string
			for name, value := range c.from {
				env = append(env, fmt.Sprintf(`{"name": %q, "value": %q}`, name, value))
			}
			fmt.Fprintf(w, `{"status": {"readyReplicas": %d}, "spec": {"replicas": %d, "template": {"spec": {"containers": [{"name": "broker", "env": [%s]}]}}}}`,
				c.ready, c.replicas, strings.Join(env, ","))
		})
		run := func(out io.Writer, _ ...string) error {
			if c.brokers == "" {
				return errors.New("the cluster does not respond")
			}
			_, err := fmt.Fprintf(out, `{"brokers": [%s]}`, c.brokers)
			return err
		}
		err := Change{Name: "kafka", Brokers: 3, Variables: c.to}.Before(t.Context(), api, run, io.Discard)
		if (err == nil) != (c.want == "") || !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("%s: error %v, want %q", c.name, err, c.want)
		}
	}
}

// ZooKeeper forgets a broker that has stopped. If it stayed on the list of drained brokers, its successor would get no replicas.
func TestDrainedBrokerIsRemovedFromZooKeeper(t *testing.T) {
	api := fakeAPI(t, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "data-kafka-3") {
			w.WriteHeader(http.StatusNotFound)
		}
		io.WriteString(w, "{}")
	})
	var calls strings.Builder
	run := func(out io.Writer, args ...string) error {
		if args[1] != "status" {
			return recordingRunner(&calls)(out, args...)
		}
		_, err := io.WriteString(out, `{"brokers": [{"id": 0}, {"id": 1}, {"id": 2}], "drained": [1, 3]}`)
		return err
	}
	if err := (Change{Name: "kafka", Brokers: 3}).After(t.Context(), api, run, io.Discard); err != nil || calls.String() != "remove 3 --leave-audit-log;" {
		t.Errorf("calls %q, error %v", calls.String(), err)
	}
}

// A cluster on ZooKeeper serves without its first two brokers.
func TestRestartOnZooKeeperCountsAllBrokers(t *testing.T) {
	variables := Variables{"KAFKA_ZOOKEEPER_CONNECT": "zk/a"}
	var set statefulSet
	err := json.Unmarshal([]byte(`{"spec": {"replicas": 5, "template": {"spec": {"containers": [
		{"name": "broker", "env": [{"name": "KAFKA_ZOOKEEPER_CONNECT", "value": "zk/a"}]}]}}}}`), &set)
	if err != nil {
		t.Fatal(err)
	}
	api := podsAPI(t, 5, func() string { return "nnrrr" })
	change := Change{Name: "kafka", Brokers: 5, Variables: variables, PodTemplate: "new"}
	if err := change.checkRestart(t.Context(), api, &set, io.Discard); !errors.Is(err, ErrRejected) {
		t.Errorf("error %v", err)
	}
}
