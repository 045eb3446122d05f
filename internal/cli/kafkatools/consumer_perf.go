package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/recordio"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kgo"
)

// runKafkaConsumerPerf implements kafka-consumer-perf-test: it consumes as a member of a group and reports the throughput.
func runKafkaConsumerPerf(e *env, args []string) error {
	var topic, include, group, dateFormat string
	client := propertySources{defaults: map[string]string{"client.id": "perf-consumer-client"}}
	var fromLatest, detailed, noHeader bool
	messages := int64(-1)
	timeoutMs := int64(10_000)
	intervalMs := int64(5000)
	fetchSize := int32(1 << 20)
	f := e.newToolFlags()
	f.alias("broker-list", "bootstrap-server")
	f.String(&topic, "topic", 0, "TOPIC", "the topic to consume from")
	f.String(&include, "include", 0, "REGEX", "consume from all topics whose names match, instead of --topic")
	f.String(&group, "group", 0, "GROUP", "the consumer group (default: a new group with a random name)")
	f.Int64(&messages, "num-records", 0, "COUNT", "the number of messages to consume")
	f.alias("messages", "num-records")
	f.Int32(&fetchSize, "fetch-size", 0, "BYTES", "maximum bytes to fetch per partition in one request (default: 1048576)")
	f.Bool(&fromLatest, "from-latest", 0, "if the group has no offsets, start at the newest message instead of the oldest")
	f.Int64(&timeoutMs, "timeout", 0, "MS", "stop after this time without messages (default: 10000)")
	f.Int64(&intervalMs, "reporting-interval", 0, "MS", "time between the lines of --show-detailed-stats (default: 5000)")
	f.Bool(&detailed, "show-detailed-stats", 0, "report at intervals, not once at the end")
	f.String(&dateFormat, "date-format", 0, "FORMAT", "Java date pattern for reported times; only y, M, d, H, m, s, S (default: yyyy-MM-dd HH:mm:ss:SSS)")
	f.Bool(&noHeader, "hide-header", 0, "do not print the header")
	f.alias("consumer.config", "command-config")
	f.Strings(&client.pairs, "command-property", 0, "KEY=VALUE", "a property of the consumer")
	f.reject("print-metrics", "the metrics are those of Java's client")
	f.reject("socket-buffer-size", "the operating system chooses the size")
	f.withoutEffect("threads", "N", "Apache Kafka ignores it too")
	f.withoutEffect("num-fetch-threads", "N", "Apache Kafka ignores it too")
	if err := e.parseToolFlags(f, args); err != nil {
		return err
	}
	date, err := javaDateFormatter(cmp.Or(dateFormat, "yyyy-MM-dd HH:mm:ss:SSS"))
	switch {
	case messages < 0:
		return &cmdline.UsageError{Message: "Missing required argument \"[messages]\""}
	case intervalMs <= 0:
		return &cmdline.UsageError{Message: "Reporting interval must be greater than 0."}
	case fetchSize <= 0:
		return &cmdline.UsageError{Message: "--fetch-size must be greater than 0"}
	case err != nil:
		return err
	}
	c := newConsumerSettings()
	values, err := e.configureClient(&c.clientSettings, c.properties(), client)
	if err != nil {
		return err
	}
	// The options override these properties even if they are not given, as in Apache Kafka.
	e.warnOfTuning(values, "group.id", "auto.offset.reset", "max.partition.fetch.bytes", "check.crcs")
	c.group = cmp.Or(group, fmt.Sprintf("perf-consumer-%d", rand.IntN(100_000)))
	c.reset, c.checksCRCs = "earliest", false
	if fromLatest {
		c.reset = "latest"
	}
	subscription, err := c.subscription(topic, include)
	if err != nil {
		return err
	}
	p := &consumerPerf{e: e, settings: c, date: date, detailed: detailed, messages: messages, timeout: time.Duration(timeoutMs) * time.Millisecond,
		interval: time.Duration(intervalMs) * time.Millisecond}
	opts := append(slices.Concat(c.clientOptions(), c.commitStartOptions(), subscription), kgo.FetchMaxPartitionBytes(fetchSize),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, m map[string][]int32) { p.noteAssigned(countPartitions(m)) }),
		kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, m map[string][]int32) { p.noteAssigned(-countPartitions(m)) }),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, m map[string][]int32) { p.noteAssigned(-countPartitions(m)) }))
	e.ClusterWait = p.timeout
	if err := e.FindCluster(); err != nil {
		return err
	}
	// The client joins its group and fetches as soon as it exists, so the time counts from here.
	began := time.Now()
	p.without = began
	cl, err := e.Connect(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := recordio.Ping(e.Env, cl); err != nil {
		return session.WrapFailure(err, "cannot read %s", cmp.Or(topic, include))
	}
	if !noHeader {
		first := "start.time, end.time"
		if detailed {
			first = "time, threadId"
		}
		fmt.Fprintln(e.Stdout, first+", data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec")
	}
	return p.run(cl, began)
}

func countPartitions(m map[string][]int32) (n int) {
	for _, partitions := range m {
		n += len(partitions)
	}
	return n
}

// consumerPerf is one run of the consumer test.
type consumerPerf struct {
	e                 *env
	settings          *consumerSettings
	date              func(time.Time) string
	detailed          bool
	messages          int64
	timeout, interval time.Duration

	mu              sync.Mutex
	partitions      int           // the number of partitions assigned to this member
	without         time.Time     // start of the current period without partitions
	joining, window time.Duration // time spent without partitions: in total, and since the last report
}

// noteAssigned records that the group has assigned n partitions to this member, or revoked some if n is negative.
func (p *consumerPerf) noteAssigned(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.partitions
	p.partitions = max(before+n, 0)
	switch {
	case before == 0 && p.partitions > 0:
		took := time.Since(p.without)
		p.joining += took
		p.window += took
	case before > 0 && p.partitions == 0:
		p.without = time.Now()
	}
}

// perfPoint holds the number of records and bytes read up to a point in time.
type perfPoint struct {
	at          time.Time
	read, bytes int64
}

// formatReportColumns formats the report columns, starting with data.consumed.in.MB, for the interval between two points.
func formatReportColumns(from, to perfPoint, joining time.Duration) string {
	const mb = 1 << 20
	seconds := float64(max(to.at.Sub(from.at).Milliseconds(), 1)) / 1000
	fetchMs := max((to.at.Sub(from.at) - joining).Milliseconds(), 0)
	fetching := float64(max(fetchMs, 1)) / 1000
	megabytes, read := float64(to.bytes-from.bytes)/mb, float64(to.read-from.read)
	return fmt.Sprintf("%.4f, %.4f, %d, %.4f, %d, %d, %.4f, %.4f", float64(to.bytes)/mb, megabytes/seconds, to.read, read/seconds,
		joining.Milliseconds(), fetchMs, megabytes/fetching, read/fetching)
}

func (p *consumerPerf) run(cl *kgo.Client, began time.Time) error {
	start := perfPoint{at: began}
	now, reported, lastCame := start, start, time.Now()
	for now.read < p.messages && time.Since(lastCame) <= p.timeout && p.e.Ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(p.e.Ctx, 100*time.Millisecond)
		fetches := cl.PollRecords(ctx, p.settings.maxPollRecords)
		cancel()
		for _, f := range fetches.Errors() {
			if errors.Is(f.Err, context.DeadlineExceeded) || errors.Is(f.Err, context.Canceled) || errors.As(f.Err, new(*kgo.ErrGroupSession)) {
				continue // the client joins the group again by itself, until --timeout
			}
			return session.WrapFailure(f.Err, "cannot read %s", recordio.FetchPlace(f))
		}
		now.at = time.Now()
		fetches.EachRecord(func(r *kgo.Record) {
			now.read++
			now.bytes += int64(len(r.Key) + len(r.Value))
			lastCame = now.at
		})
		fetches.EachPartition(func(part kgo.FetchTopicPartition) {
			if n := len(part.Records); n > 0 {
				cl.MarkCommitRecords(part.Records[n-1])
			}
		})
		if p.detailed && now.at.Sub(reported.at) >= p.interval && now.read > reported.read {
			p.mu.Lock()
			joining := p.window
			p.window = 0
			p.mu.Unlock()
			fmt.Fprintf(p.e.Stdout, "%s, 0, %s\n", p.date(now.at), formatReportColumns(reported, now, joining))
			reported = now
		}
	}
	now.at = time.Now()
	if now.read < p.messages {
		fmt.Fprintf(p.e.Stdout, "WARNING: Exiting before consuming the expected number of messages: "+
			"timeout (%d ms) exceeded. You can use the --timeout option to increase the timeout.\n",
			p.timeout.Milliseconds())
	}
	if !p.detailed {
		p.mu.Lock()
		joining := p.joining
		p.mu.Unlock()
		fmt.Fprintf(p.e.Stdout, "%s, %s, %s\n", p.date(start.at), p.date(now.at), formatReportColumns(start, now, joining))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.e.Ctx), p.e.Timeout)
	defer cancel()
	return session.WrapFailure(ops.CommitAsMember(ctx, cl, p.settings.group, cl.MarkedOffsets()), "cannot commit offsets")
}

// javaDateFormatter returns a function that formats times with a pattern of Java's SimpleDateFormat. Only the numeric pattern letters
// y, M, d, H, m, s and S are supported.
func javaDateFormatter(format string) (func(time.Time) string, error) {
	if i := strings.IndexFunc(format, func(c rune) bool {
		return c == '\'' || (((c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z')) && !strings.ContainsRune("yMdHmsS", c))
	}); i >= 0 {
		return nil, &cmdline.UsageError{Message: fmt.Sprintf("--date-format takes the letters y, M, d, H, m, s and S, not %q", format[i])}
	}
	if strings.Contains(format, "MMM") {
		return nil, cmdline.Usagef("--date-format: names of months are not supported here")
	}
	return func(t time.Time) string {
		var b strings.Builder
		for i := 0; i < len(format); {
			n := 1
			for i+n < len(format) && format[i+n] == format[i] {
				n++
			}
			value := 0
			switch format[i] {
			case 'y':
				value = t.Year()
				if n == 2 {
					value %= 100
				}
			case 'M':
				value = int(t.Month())
			case 'd':
				value = t.Day()
			case 'H':
				value = t.Hour()
			case 'm':
				value = t.Minute()
			case 's':
				value = t.Second()
			case 'S':
				value = t.Nanosecond() / 1e6
			default:
				b.WriteString(format[i : i+n])
				i += n
				continue
			}
			fmt.Fprintf(&b, "%0*d", n, value)
			i += n
		}
		return b.String()
	}, nil
}
