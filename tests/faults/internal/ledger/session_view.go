package ledger

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// faultTimes has the times of the newest fault. While the fault lasts, ended is zero. Before the first fault, both are.
type faultTimes struct{ began, ended time.Time }

// sessionView is what a broker's metrics have shown of its session with ZooKeeper.
//
// It uses the counters of connections, and not the state of the session. The state becomes CONNECTED only after the broker has
// read the ACLs, so it would hide the time that this takes.
type sessionView struct {
	connects, disconnects int64
	readAt                time.Time // when the last successful request for the metrics was sent
	// The newest connection got its session between these two moments.
	connectedAfter, connectedBy time.Time
}

// update reads the metrics at a broker's administration port.
func (v *sessionView) update(ctx context.Context, address string) error {
	sent := time.Now()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	var connects, disconnects int64
	for name, value := range map[string]*int64{"zookeepersyncconnects_total": &connects, "zookeeperdisconnects_total": &disconnects} {
		_, rest, _ := strings.Cut(string(metrics), "\nkafka_server_sessionexpirelistener_"+name+" ")
		if _, err := fmt.Sscan(rest, value); err != nil {
			return fmt.Errorf("the metric %s at %s: %w", name, address, err)
		}
	}
	if connects != v.connects {
		v.connectedAfter, v.connectedBy = v.readAt, time.Now()
	}
	v.connects, v.disconnects, v.readAt = connects, disconnects, sent
	return nil
}

// ageAt returns for how long the broker has certainly had a working session at a moment.
//
// A fault can silence a connection, or freeze the broker, and the broker still counts the connection until it times out. So a
// connection from before the fault counts only from the end of the fault. One that was made during the fault counts at once.
func (v *sessionView) ageAt(at time.Time, fault faultTimes) time.Duration {
	age := max(0, at.Sub(v.connectedBy))
	switch {
	case v.connects <= v.disconnects:
		return 0
	case !v.connectedAfter.Before(fault.began):
		return age
	case fault.ended.IsZero():
		return 0
	}
	return min(age, max(0, at.Sub(fault.ended)))
}
