// Command load shows what the steps of a walk cost a producer. It writes numbered records with acks=all until its
// standard input is closed, and then reads them back.
//
//	load [-interval DURATION] [-max-pause DURATION] BOOTSTRAP [CLIENT.properties]
//
// It prints one line as soon as it writes. Each line of its input names the step that begins. At the end it prints a
// line for each step. It fails if a record was rejected, lost or is there twice, or if a partition took no records for
// longer than -max-pause. A step in which something fails has a limit of its own, after a tab in its line.
package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/clientconf"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	loadTopic      = "load"
	loadPartitions = 6
)

var (
	interval = flag.Duration("interval", 5*time.Millisecond, "time between two records")
	maxPause = flag.Duration("max-pause", 2*time.Second, "longest time for which a planned change may keep a partition from taking records")
)

// step is what the producer saw during one step. A response counts for the step in which it arrives.
type step struct {
	name         string
	acknowledged []int // numbers of records
	rejected     int
	pause        time.Duration // longest time without an acknowledgement in a partition
	pauseEnded   time.Time
	maxPause     time.Duration
	hasStopped   bool // a pause was above the limits of all steps that it overlaps
}

// parseStep reads a line of the input.
func parseStep(line string) *step {
	name, text, _ := strings.Cut(line, "\t")
	limit, _ := time.ParseDuration(text) // 0 if there is none
	return &step{name: name, maxPause: cmp.Or(limit, *maxPause)}
}

func main() {
	flag.Parse()
	if err := run(flag.Arg(0), flag.Arg(1)); err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}

func run(bootstrap, properties string) error {
	conf, err := clientconf.Load(properties, nil, clientconf.Options{Getenv: os.Getenv})
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(append(conf.Kgo(), kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.DefaultProduceTopic(loadTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RecordDeliveryTimeout(2*time.Minute), kgo.MetadataMinAge(100*time.Millisecond),
		// The library doubles its own pause with each failure, up to seconds. That would be measured instead of the cluster.
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		// So would its ten seconds for a connection: the address of a pod that has gone is silent.
		kgo.DialTimeout(2*time.Second))...)
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(context.Background(), loadPartitions, 3,
		nil, loadTopic); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	for p := range int32(loadPartitions) { // the creation of the topic is no step
		if err := client.ProduceSync(context.Background(), &kgo.Record{Partition: p, Value: []byte("first")}).FirstErr(); err != nil {
			return err
		}
	}
	fmt.Println("writing")
	steps, rejection := write(client)
	found, err := readAll(client)
	if err != nil {
		return errors.Join(rejection, err)
	}
	fmt.Printf("%-28s %12s %8s %4s %5s %13s\n", "step", "acknowledged", "rejected", "lost", "twice", "longest pause")
	var seen []string
	for _, s := range steps {
		lost, twice := 0, 0
		for _, n := range s.acknowledged {
			if found[n] == 0 {
				lost++
			} else if found[n] > 1 {
				twice++
			}
		}
		fmt.Printf("%-28.28s %12d %8d %4d %5d %12.2fs\n", s.name, len(s.acknowledged), s.rejected, lost, twice, s.pause.Seconds())
		if s.rejected+lost+twice > 0 || s.hasStopped {
			seen = append(seen, s.name+", where the longest pause ended at "+s.pauseEnded.Format("15:04:05.000"))
		}
	}
	if len(seen) > 0 {
		return errors.Join(fmt.Errorf("the producer has noticed: %s", strings.Join(seen, "; ")), rejection)
	}
	return nil
}

// write writes until the standard input ends, and waits for all responses. rejection is the first error of a record.
func write(client *kgo.Client) (steps []*step, rejection error) {
	var mu sync.Mutex
	current := parseStep("before the first step")
	steps = append(steps, current)
	var last [loadPartitions]time.Time        // of the last acknowledgement
	var allowed [loadPartitions]time.Duration // highest limit of the steps since then
	for p := range last {
		last[p], allowed[p] = time.Now(), current.maxPause
	}
	input, ended := context.WithCancel(context.Background())
	go func() {
		defer ended()
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			mu.Lock()
			current = parseStep(lines.Text())
			steps = append(steps, current)
			for p := range allowed {
				allowed[p] = max(allowed[p], current.maxPause)
			}
			mu.Unlock()
		}
	}()
	var responses sync.WaitGroup
	for n := int(time.Now().UnixNano()); input.Err() == nil; n++ {
		record := kgo.StringRecord(strconv.Itoa(n))
		record.Partition = int32(n % loadPartitions)
		responses.Add(1)
		client.Produce(context.Background(), record, func(record *kgo.Record, err error) {
			defer responses.Done()
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				current.rejected++
				rejection = cmp.Or(rejection, err)
				return
			}
			current.acknowledged = append(current.acknowledged, n)
			pause := time.Since(last[record.Partition])
			if pause > current.pause {
				current.pause, current.pauseEnded = pause, time.Now()
			}
			current.hasStopped = current.hasStopped || pause > allowed[record.Partition]
			last[record.Partition], allowed[record.Partition] = time.Now(), current.maxPause
		})
		time.Sleep(*interval)
	}
	responses.Wait()
	return steps, rejection
}

// readAll counts how often each number is in the topic.
func readAll(client *kgo.Client) (map[int]int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var ends kadm.ListedOffsets
	// The last step may have just stopped a broker.
	err := testkit.Poll(ctx, "the end offsets", func() (err error) {
		ends, err = kadm.NewClient(client).ListEndOffsets(ctx, loadTopic)
		return cmp.Or(err, ends.Error())
	}, testkit.Within(2*time.Minute), testkit.Every(100*time.Millisecond))
	if err != nil {
		return nil, fmt.Errorf("list the end offsets: %w", err)
	}
	left := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset
		}
	})
	client.AddConsumeTopics(loadTopic)
	found := map[int]int{}
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("read the topic back: %w", errors.Join(ctx.Err(), fetches.Err()))
		}
		fetches.EachRecord(func(record *kgo.Record) {
			n, _ := strconv.Atoi(string(record.Value))
			found[n]++
			if record.Offset+1 >= left[record.Partition] {
				delete(left, record.Partition)
			}
		})
	}
	return found, nil
}
