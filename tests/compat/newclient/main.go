// Command newclient runs the newest Java clients (4.4.0) against Barnabas and against Apache Kafka
// 4.4.0, and compares:
//
//	warnings   what producer, consumers, admin client and Streams log, and how admin calls end
//	switch     a producer whose connections suddenly lead to another cluster: it starts over, and every
//	           record is acknowledged and stored
//	roll       groups that change from the classic protocol to the consumer protocol (KIP-848) and back, one
//	           client after the other: each partition has one owner, and each record is read once
//	streams    what kafka-streams-groups says of a Streams application with group.protocol=streams, and does with it
//	connect    the broker's CPU time for connections opened one after the other
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const version = "4.4.0"

// both are the brokers that are compared.
var both = []peers.Kind{peers.Apache44, peers.Barnabas}

type suite struct {
	cache     *peers.Cache
	dir       string
	classPath string
	count     int // connections

	passed, failed int
}

func main() {
	parts := flag.String("parts", "warnings,switch,roll,streams,connect", "what to run")
	count := flag.Int("connections", 10_000, "connections that are measured")
	keep := flag.Bool("keep", false, "keep the logs of a run that passed")
	flag.Parse()
	if broker := os.Getenv(bareServerOf); broker != "" {
		fmt.Fprintln(os.Stderr, serveBare(broker))
		os.Exit(2)
	}
	s := &suite{count: *count}
	if err := s.run(strings.Split(*parts, ",")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	fmt.Printf("%d passed, %d failed\n", s.passed, s.failed)
	if s.failed > 0 || s.passed == 0 {
		fmt.Println("logs in", s.dir)
		os.Exit(1)
	}
	if !*keep {
		os.RemoveAll(s.dir)
	}
}

func (s *suite) run(parts []string) (err error) {
	if s.cache, err = peers.OpenCache(os.Stderr); err != nil {
		return err
	}
	if s.dir, err = os.MkdirTemp("", "barnabas-newclient-"); err != nil {
		return err
	}
	if s.classPath, err = s.cache.JavaStreams(version, "tests/compat/newclient/java/NewClient.java"); err != nil {
		return err
	}
	for _, part := range []struct {
		name string
		run  func() error
	}{{"warnings", s.warnings}, {"switch", s.switchCluster}, {"roll", s.roll}, {"streams", s.streamsGroups}, {"connect", s.connect}} {
		if !slices.Contains(parts, part.name) {
			continue
		}
		if err := part.run(); err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
	}
	return nil
}

// check counts a result and prints it.
func (s *suite) check(ok bool, format string, args ...any) {
	verdict := "ok  "
	if ok {
		s.passed++
	} else {
		s.failed++
		verdict = "FAIL"
	}
	fmt.Println(verdict, fmt.Sprintf(format, args...))
}

func (s *suite) start(kind peers.Kind, name string, options peers.BrokerOptions) (*peers.Broker, error) {
	options.Dir = filepath.Join(s.dir, name)
	return s.cache.StartBroker(kind, options)
}
