//go:build peers

package torture

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/barnabas-broker/barnabas/protocol"
)

var metricsAddress = regexp.MustCompile(`http://(127\.0\.0\.1:\d+)/metrics`)

// askAdmin gets a page of the administration port of the broker that was started last in dir.
func askAdmin(dir, page string) (string, error) {
	log, err := os.ReadFile(filepath.Join(dir, "broker.log"))
	if err != nil {
		return "", err
	}
	found := metricsAddress.FindAllSubmatch(log, -1)
	if found == nil {
		return "", errors.New("the log does not say where the metrics are")
	}
	resp, err := http.Get("http://" + string(found[len(found)-1][1]) + page)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return string(b), err
}

var offlineMetrics = regexp.MustCompile(`(?m)^(kafka_server_replicamanager_offlinereplicacount|kafka_log_logmanager_offlinelogdirectorycount) [1-9]`)

// checkHealth finds a broker that says it is well though partitions are offline.
func checkHealth(dir string, v *view) error {
	offline := ""
	for tp, p := range v.partitions {
		if p.code == protocol.ErrKafkaStorageError {
			offline = tp.String()
		}
	}
	if offline == "" {
		return nil
	}
	ready, err := askAdmin(dir, "/readyz")
	if err != nil {
		return err
	}
	if !strings.Contains(ready, "degraded:") {
		return fmt.Errorf("%s is offline, and /readyz says %q", offline, ready)
	}
	metrics, err := askAdmin(dir, "/metrics")
	if err == nil && !offlineMetrics.MatchString(metrics) {
		err = fmt.Errorf("%s is offline, and no metric says so", offline)
	}
	return err
}
