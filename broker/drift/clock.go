package drift

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// keyClock is no setting. Its value is a broker's time in milliseconds since 1970.
	keyClock = "barnabas.clock.ms"
	// maxSkew is how far two clocks may differ and still agree.
	maxSkew = 30 * time.Second
)

// Clock returns this broker's time, which it reports with its hidden settings.
func Clock() adminapi.Setting {
	return adminapi.Setting{Name: keyClock, Value: strconv.FormatInt(time.Now().UnixMilli(), 10), Source: kmsg.ConfigSourceDefaultConfig}
}

// reading is what a broker's clock showed at a moment. It goes on by this machine's monotonic clock, which does not jump.
type reading struct {
	shownMs int64
	at      time.Time
}

func readOwnClock() reading {
	now := time.Now()
	return reading{shownMs: now.UnixMilli(), at: now}
}

func (r reading) isKnown() bool { return !r.at.IsZero() }

func (r reading) msAt(now time.Time) int64 { return r.shownMs + now.Sub(r.at).Milliseconds() }

// clock returns the reading in settings that were asked for at a moment, or the zero value.
func (s Settings) clock(asked time.Time) reading {
	ms, err := strconv.ParseInt(s[keyClock].Text, 10, 64)
	if err != nil {
		return reading{}
	}
	return reading{shownMs: ms, at: asked}
}

// ExpiryTime returns the time by which this broker deletes what is too old. That is its own time, unless that is more than maxSkew
// ahead of the time that most brokers have reached. While too few clocks are known, or the receiver is nil, it is the start of 1970.
func (m *Monitor) ExpiryTime() time.Time {
	if m == nil {
		return time.UnixMilli(0)
	}
	r, now := m.Report(), time.Now()
	if r.LacksClocks {
		return time.UnixMilli(0)
	}
	if ms := r.majorityClock.msAt(now); r.majorityClock.isKnown() && ms < now.Add(-maxSkew).UnixMilli() {
		return time.UnixMilli(max(0, ms))
	}
	return now
}

// compareClocksLocked returns the latest clock that more than half of the brokers have reached. The brokers that run or have
// replicas count, except those that never report a clock: Apache Kafka's, and those that deny the request.
//
// This broker counts with its reading from the last round. So a jump of its clock has no vote until the others were asked again.
func (m *Monitor) compareClocksLocked(image *metadata.Image, replicas map[int32]int) (majority reading, lacksClocks bool) {
	others := maps.Clone(replicas)
	for _, b := range image.Brokers() {
		if !b.Fenced {
			others[b.ID] = replicas[b.ID]
		}
	}
	delete(others, m.opts.NodeID)
	clocks, unknown := []reading{m.ownClock}, 0
	for id := range others {
		switch p := m.peers[id]; {
		case p.clock.isKnown():
			clocks = append(clocks, p.clock)
		case p.settings == nil && !errors.Is(p.err, protocol.ErrClusterAuthorizationFailed):
			unknown++
		}
	}
	lacksClocks = 2*unknown > len(others)
	if lacksClocks || len(clocks) == 1 {
		return reading{}, lacksClocks
	}
	now := time.Now()
	slices.SortFunc(clocks, func(a, b reading) int { return cmp.Compare(b.msAt(now), a.msAt(now)) })
	return clocks[min(len(clocks)-1, (len(clocks)+unknown)/2)], false
}

// clocksAgree reports whether all known clocks agree with this broker's.
func (m *Monitor) clocksAgree() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	for _, p := range m.peers {
		if p.clock.isKnown() && now.Sub(time.UnixMilli(p.clock.msAt(now))).Abs() > maxSkew {
			return false
		}
	}
	return true
}
