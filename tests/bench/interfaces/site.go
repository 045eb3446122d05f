package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/longlink"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

// site is one program with its brokers.
type site struct {
	*inputs
	program       string
	work          string // a folder for its own files
	isFar         bool
	broker, other *broker // other is the target of a copy
	client        *kgo.Client

	spent cost // by the commands of the present scenario
}

type broker struct {
	*peers.Broker
	kafka, web, console string // as clients reach them
}

func startBroker(cache *peers.Cache, program, dir string, link *longlink.Link) (*broker, error) {
	listen, dial := "127.0.0.1", "127.0.0.1"
	if link != nil {
		listen, dial = link.ServerHost, link.DialHost
	}
	ports, err := peers.FreePorts(3)
	if err != nil {
		return nil, err
	}
	b := &broker{kafka: fmt.Sprint(dial, ":", ports[0]), web: fmt.Sprint("http://", dial, ":", ports[1]), console: fmt.Sprint("http://", dial, ":", ports[2])}
	b.Broker, err = cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: dir, Program: program, Host: listen, Port: ports[0], Config: map[string]string{
		"advertised.listeners": "PLAINTEXT://" + b.kafka, "barnabas.durable": "off", "num.partitions": "6",
		"barnabas.http.listeners": fmt.Sprint("HTTP://", listen, ":", ports[1]), "barnabas.console.listener": fmt.Sprint("HTTP://", listen, ":", ports[2]),
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}})
	return b, err
}

// runAll starts the brokers of a program, and adds a run of each scenario to the results, with a suffix to its name.
func runAll(cache *peers.Cache, program string, in *inputs, link *longlink.Link, all []scenario, got results, suffix string) (err error) {
	s := &site{inputs: in, program: program, isFar: link != nil}
	if s.work, err = os.MkdirTemp(in.dir, "site"); err != nil {
		return err
	}
	defer os.RemoveAll(s.work)
	for i, b := range []**broker{&s.broker, &s.other} {
		if *b, err = startBroker(cache, program, filepath.Join(s.work, fmt.Sprint(i)), link); err != nil {
			return err
		}
		defer (*b).Close()
		if err := s.barnabas("cluster", "status", "--brokers", "1", "--wait", "2m", "-b", (*b).kafka); err != nil {
			return err
		}
	}
	if s.client, err = kgo.NewClient(kgo.SeedBrokers(s.broker.kafka), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression())); err != nil {
		return err
	}
	defer s.client.Close()
	for _, one := range all {
		if s.isFar && one.isOnlyNear {
			continue
		}
		c, err := s.measure(one)
		if err != nil {
			return fmt.Errorf("%s: %w", one.name, err)
		}
		got[one.name+suffix] = append(got[one.name+suffix], c)
	}
	return nil
}

// measure runs a scenario, and checks that it has written its records.
func (s *site) measure(one scenario) (cost, error) {
	if one.topic != "" {
		if _, err := kadm.NewClient(s.client).CreateTopic(context.Background(), 6, 1, nil, one.topic); err != nil {
			return cost{}, err
		}
	}
	if one.prepare != nil {
		if err := one.prepare(s); err != nil {
			return cost{}, err
		}
	}
	s.spent = cost{}
	brokers, began := s.brokersTime(), time.Now()
	err := one.run(s)
	s.spent.wall = time.Since(began)
	s.spent.brokers = s.brokersTime() - brokers
	if err != nil || one.topic == "" {
		return s.spent, err
	}
	ends, err := kadm.NewClient(s.client).ListEndOffsets(context.Background(), one.topic)
	written := 0
	ends.Each(func(end kadm.ListedOffset) { written += int(end.Offset) })
	if want := cmp.Or(s.spent.records, len(s.records)); err == nil && written != want {
		err = fmt.Errorf("the topic has %d records, not %d", written, want)
	}
	return s.spent, err
}

func (s *site) brokersTime() (sum time.Duration) {
	for _, b := range []*broker{s.broker, s.other} {
		sample, _ := procfs.Read(b.Pid)
		sum += sample.CPU
	}
	return sum
}

// execute runs a command. in and out may be nil.
func (s *site) execute(in io.Reader, out io.Writer, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Dir = in, out, &stderr, s.work
	cmd.Env = append(os.Environ(), "BARNABAS_BOOTSTRAP="+s.broker.kafka, "BARNABAS_REGISTRY="+s.broker.web, "XDG_CONFIG_HOME="+s.work, "NO_PROXY=*")
	if err := cmd.Start(); err != nil {
		return err
	}
	// The peak in the result of Wait would include the memory of this process, from before the exec.
	ended, peak := make(chan struct{}), make(chan int64)
	go func() {
		var most int64
		for ticks := time.Tick(20 * time.Millisecond); ; {
			select {
			case <-ticks:
				sample, _ := procfs.Read(cmd.Process.Pid)
				most = max(most, sample.PeakRSS)
			case <-ended:
				peak <- most
				return
			}
		}
	}()
	err := cmd.Wait()
	close(ended)
	s.spent.memory = max(s.spent.memory, <-peak)
	s.spent.command += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	const exitFound = 4 // the command has worked, and has findings
	if err != nil && cmd.ProcessState.Sys().(syscall.WaitStatus).ExitStatus() != exitFound {
		return fmt.Errorf("%q: %w: %.2000s", args, err, &stderr)
	}
	return nil
}

func (s *site) barnabas(args ...string) error { return s.execute(nil, nil, s.program, args...) }

// printRecords runs a command that prints a line for each record, into a file.
func (s *site) printRecords(file, program string, args ...string) error {
	out, err := os.Create(filepath.Join(s.work, file))
	if err != nil {
		return err
	}
	defer out.Close()
	if err := s.execute(nil, out, program, args...); err != nil {
		return err
	}
	if info, err := out.Stat(); err != nil || info.Size() < int64(len(s.records)) {
		return cmp.Or(err, fmt.Errorf("%q has not printed the records", args))
	}
	return nil
}

// startTestBroker waits for the first line of a test broker, and ends it.
func (s *site) startTestBroker() error {
	in, hold, err := os.Pipe()
	if err != nil {
		return err
	}
	defer in.Close()
	printed, out := io.Pipe()
	defer out.Close()
	go func() {
		bufio.NewReader(printed).ReadString('\n')
		hold.Close()
		io.Copy(io.Discard, printed)
	}()
	return s.execute(in, out, s.program, "test-broker")
}

var httpClient = &http.Client{Transport: &http.Transport{}} // without a proxy

// request returns the body of a successful response. mediaType is for both directions, and may be empty.
func request(method, url, mediaType string, body []byte) ([]byte, error) {
	r, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if mediaType != "" {
		r.Header.Set("Content-Type", mediaType)
		r.Header.Set("Accept", mediaType)
	}
	resp, err := httpClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %.500s", method, url, resp.Status, text)
	}
	return text, err
}
