package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/term"

	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// minTopInterval keeps top from putting constant load on a large cluster.
const minTopInterval = 500 * time.Millisecond

// topProblems is the number of problems and notices that top shows.
const topProblems = 5

// topSample is the state of a cluster at one moment, with rates since the previous sample.
type topSample struct {
	Time       time.Time  `json:"time"`
	ClusterID  string     `json:"clusterId"`
	Problems   []string   `json:"problems"`
	Notices    []string   `json:"notices,omitempty"`
	Brokers    int        `json:"brokers"`
	Partitions int        `json:"partitions"`
	Moving     int        `json:"moving"` // partitions that are being reassigned
	Topics     []topTopic `json:"topics"` // sorted by rate of new records, highest first
	Groups     []topGroup `json:"groups"` // sorted by lag, highest first

	Clients []trafficapi.Client `json:"clients"` // the busiest applications; nil if no broker has reported

	ends kadm.ListedOffsets
}

type topTopic struct {
	Topic   string   `json:"topic"`
	Records int64    `json:"records"`          // log end offset minus log start offset, summed over the partitions; -1: not known
	Rate    *float64 `json:"recordsPerSecond"` // nil: not known
	// IsPartial is true if the figures lack some partitions, and are lower bounds.
	IsPartial bool `json:"isPartial,omitempty"`
}

type topGroup struct {
	Group string `json:"group"`
	State string `json:"state"`
	groupLag
	Rate *float64 `json:"lagPerSecond"` // how fast the lag grows; negative while the group is catching up; nil: not known
}

func topCommand() *command {
	interval, times := 2*time.Second, int32(0)
	return &command{
		name: "top", summary: "continuously show problems, busy clients and topics, and lagging groups",
		flags: func(f *cmdline.FlagSet) {
			f.Duration(&interval, "interval", 'i', "DURATION", "time between updates (default: 2s)")
			f.Int32(&times, "times", 'n', "N", "exit after N updates (default: run until interrupted)")
		},
		run: func(e *env, _ []string) error {
			if interval < minTopInterval {
				return cmdline.Usagef("--interval must be at least %v", minTopInterval)
			}
			return e.top(interval, int(times))
		},
	}
}

// top prints a sample every interval, until it is interrupted or has printed the requested number (0 means no limit).
func (e *env) top(interval time.Duration, times int) error {
	var before *topSample
	for n := 1; ; n++ {
		began := time.Now()
		var now *topSample
		err := e.withAdmin(func(ctx context.Context, a *admin) (err error) {
			now, err = a.topSample(ctx, before)
			return err
		})
		if e.Ctx.Err() != nil {
			return nil // an interrupt is the normal way to end top
		}
		switch {
		case err == nil:
			before = now
		case before == nil:
			return err
		default: // an outage is the time when top is watched most
			now = before.withStaleReason(err)
		}
		if err := e.showTop(now, times == 1); err != nil || n == times {
			return err
		}
		pause := max(interval, 5*time.Since(began)) - time.Since(began) // spend at most a fifth of the time on requests
		if pace.Sleep(e.Ctx, pause) != nil {
			return nil
		}
	}
}

// withStaleReason returns a copy of the sample that says first why there is no newer one.
func (s *topSample) withStaleReason(err error) *topSample {
	old := *s
	old.Problems = slices.Concat([]string{"All figures are old: " + err.Error()}, s.Problems)
	return &old
}

// topSample fails only if the state of the cluster cannot be read. A later request that fails adds a problem.
func (a *admin) topSample(ctx context.Context, before *topSample) (*topSample, error) {
	state, err := a.Cluster().StateToShow(ctx)
	if err != nil {
		return nil, err
	}
	status := summarizeCluster(state)
	now := &topSample{Time: time.Now(), ClusterID: state.ID, Problems: status.Problems, Brokers: len(state.Brokers),
		Partitions: len(state.Partitions), Topics: []topTopic{}, Groups: []topGroup{}}
	now.Notices = status.clusterNotices
	for _, a := range status.applications {
		now.Notices = append(now.Notices, describeApplication(a, now.Time, math.MaxInt16)) // showTop truncates the lines
	}
	now.Moving = status.Moving
	// The requests below also go to dead brokers that the metadata still names. Each waits for them only briefly.
	hasDeadBroker := slices.ContainsFunc(state.Brokers, func(b ops.Broker) bool { return !b.Live })
	read := func(what string, request func(context.Context) error) {
		ctx := ctx
		if hasDeadBroker {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, ops.BrokerTimeout)
			defer cancel()
		}
		if err := request(ctx); err != nil {
			now.Problems = append(now.Problems, what+" may be missing or too low: "+err.Error())
		}
	}
	a.addClientsToSample(ctx, now, state.Brokers)
	var starts kadm.ListedOffsets
	if len(state.Partitions) > 0 {
		read("Records", func(ctx context.Context) (err error) {
			ctx, cancel := context.WithTimeout(ctx, 3*ops.BrokerTimeout) // a leader may wait for its proof
			defer cancel()
			var listing sync.WaitGroup
			defer listing.Wait()
			listing.Go(func() { starts, _ = a.ListStartOffsets(ctx) }) // it fails at the same brokers
			now.ends, err = a.ListEndOffsets(ctx)
			return err
		})
	}
	now.addTopics(starts, before)
	read("Groups and their lag", func(ctx context.Context) error { return a.addGroupsToSample(ctx, now, before) })
	return now, nil
}

func (s *topSample) addTopics(starts kadm.ListedOffsets, before *topSample) {
	for name, partitions := range s.ends {
		var records, grown ops.Total
		for n := range partitions {
			records.Add(offsetsBetween(starts, s.ends, name, n))
			if before != nil {
				grown.Add(offsetsBetween(before.ends, s.ends, name, n))
			}
		}
		t := topTopic{Topic: name, Records: records.Value(), IsPartial: records.IsPartial() || grown.IsPartial()}
		if grown.Value() >= 0 {
			t.Rate = new(float64(grown.Value()) / s.Time.Sub(before.Time).Seconds())
		}
		s.Topics = append(s.Topics, t)
	}
	slices.SortFunc(s.Topics, func(a, b topTopic) int {
		return cmp.Or(cmp.Compare(*cmp.Or(b.Rate, new(0.0)), *cmp.Or(a.Rate, new(0.0))), cmp.Compare(b.Records, a.Records), strings.Compare(a.Topic, b.Topic))
	})
}

// offsetsBetween returns the distance of two offsets of a partition, or -1 if one of them is not known.
func offsetsBetween(from, to kadm.ListedOffsets, topic string, partition int32) int64 {
	first, hasFirst := from.Lookup(topic, partition)
	last, hasLast := to.Lookup(topic, partition)
	if !hasFirst || !hasLast || cmp.Or(first.Err, last.Err) != nil {
		return -1
	}
	return max(0, last.Offset-first.Offset)
}

func (a *admin) addGroupsToSample(ctx context.Context, s, before *topSample) error {
	listed, errs := ops.ListGroups(ctx, a.AsClient(), nil, nil)
	if len(errs) > 0 && len(listed) == 0 {
		return errs[0]
	}
	old := map[string]groupLag{}
	if before != nil {
		for _, g := range before.Groups {
			old[g.Group] = g.groupLag
		}
	}
	for i, lag := range a.groupLags(ctx, listed) {
		g := topGroup{Group: listed[i].ID, State: listed[i].State, groupLag: lag}
		if was, ok := old[g.Group]; ok && was.isExact() && lag.isExact() {
			g.Rate = new(float64(g.Lag-was.Lag) / s.Time.Sub(before.Time).Seconds())
		}
		s.Groups = append(s.Groups, g)
	}
	slices.SortFunc(s.Groups, func(a, b topGroup) int {
		return cmp.Or(cmp.Compare(b.Lag, a.Lag), strings.Compare(a.Group, b.Group))
	})
	return nil
}

// showTop prints a sample. On a terminal the sample replaces the previous one; otherwise it is printed below the previous
// one. With -o json each sample is one line.
func (e *env) showTop(s *topSample, once bool) error {
	if e.output == "json" {
		enc := json.NewEncoder(e.Stdout)
		enc.SetEscapeHTML(false)
		return enc.Encode(s)
	}
	var screen bytes.Buffer
	lines, columns := 40, 0
	clear := false
	if f := session.TerminalOf(e.Stdout); f != nil && !once {
		if c, l, err := term.GetSize(int(f.Fd())); err == nil && c > 0 && l > 0 {
			lines, columns, clear = l, c, true
		}
	}
	s.writeTo(&screen, lines-1)
	text := screen.String()
	if clear {
		fmt.Fprint(session.TerminalOf(e.Stdout), "\x1b[H\x1b[J") // move the cursor to the top left and clear the screen
		text = truncateToScreen(text, lines-1, columns)
	}
	_, err := io.WriteString(e.Stdout, text)
	return err
}

// truncateToScreen truncates text to the given number of lines and columns.
func truncateToScreen(text string, lines, columns int) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		lines--
		if lines < 0 {
			break
		}
		line = strings.TrimSuffix(line, "\n")
		fmt.Fprintf(&b, "%.*s\n", columns, line)
	}
	return b.String()
}

// writeTo writes as many topics and groups as fit into a number of lines.
func (s *topSample) writeTo(w io.Writer, lines int) {
	verdict := "healthy"
	if len(s.Problems) > 0 {
		verdict = ops.FormatCount(len(s.Problems), "problem")
	}
	partitions := ops.FormatCount(s.Partitions, "partition")
	if s.Moving > 0 {
		partitions += fmt.Sprintf(", %d being reassigned", s.Moving)
	}
	fmt.Fprintf(w, "%s  cluster %s  %s  %s  %s\n", s.Time.UTC().Format("15:04:05"),
		session.EscapeControls(s.ClusterID), verdict, ops.FormatCount(s.Brokers, "broker"), partitions)
	shown := slices.Concat(s.Problems, s.Notices)
	if more := len(shown) - topProblems; more > 0 {
		shown = append(shown[:topProblems], fmt.Sprintf("and %d more: see `barnabas cluster status`", more))
	}
	printEach(w, "  ", shown)
	if clients := s.Clients[:min(len(s.Clients), max(3, lines/8))]; len(clients) > 0 {
		fmt.Fprintln(w)
		clientTable(clients).writeTo(w)
		lines -= len(clients) + 2
	}
	rows := max(3, (lines-len(shown)-5)/2)
	topics := newTable("TOPIC", ">RECORDS", ">NEW/S")
	for _, t := range s.Topics[:min(len(s.Topics), rows)] {
		topics.addRow(t.Topic, ops.AtLeast(t.IsPartial, session.OrDash(t.Records)), rateOrDash(t.Rate))
	}
	groups := newTable("GROUP", "STATE", ">LAG", ">CHANGE/S", ">LAG-TIME")
	for _, g := range s.Groups[:min(len(s.Groups), rows)] {
		groups.addRow(g.Group, g.State, g.recordsText(), rateOrDash(g.Rate), g.timeText())
	}
	fmt.Fprintln(w)
	topics.writeTo(w)
	if len(s.Groups) > 0 {
		fmt.Fprintln(w)
		groups.writeTo(w)
	}
}

func rateOrDash(rate *float64) string {
	if rate == nil {
		return "-"
	}
	return rateText(*rate)
}

// rateText formats a rate, with one decimal place if it is small.
func rateText(rate float64) string {
	if rate > -10 && rate < 10 && rate != 0 {
		return fmt.Sprintf("%.1f", rate)
	}
	return fmt.Sprintf("%.0f", rate)
}
