//go:build long

package interop

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// warnings compares what the clients log and how calls end.
func (s *comparison) warnings() error {
	logged, ended := map[peers.Kind][]string{}, map[peers.Kind][]string{}
	for _, kind := range both {
		b, err := s.start(kind, "life-"+string(kind), peers.BrokerOptions{})
		if err != nil {
			return err
		}
		c, err := s.java("life-client-"+string(kind), "warn", "life", b.Addr)
		if err == nil {
			ended[kind], err = c.rest()
		}
		b.Close()
		if err != nil {
			return fmt.Errorf("the clients on %s: %w, see %s", kind, err, c.logPath)
		}
		log, err := os.ReadFile(c.logPath)
		if err != nil {
			return err
		}
		logged[kind] = warningsOf(string(log))
	}
	ours, theirs := logged[peers.Barnabas], logged[peers.Apache44]
	var more []string
	for _, line := range ours {
		if !slices.Contains(theirs, line) {
			more = append(more, line)
		}
	}
	s.check(len(more) == 0, "warnings: %d kinds with Barnabas, %d with Apache Kafka %s, %d with Barnabas alone", len(ours), len(theirs), newestVersion, len(more))
	for _, line := range more {
		s.t.Log(line)
	}
	s.check(slices.Equal(ended[peers.Barnabas], ended[peers.Apache44]), "%d admin calls end alike", len(ended[peers.Barnabas]))
	for i, line := range ended[peers.Barnabas] {
		if i >= len(ended[peers.Apache44]) || line != ended[peers.Apache44][i] {
			s.t.Log(line)
		}
	}
	return nil
}

// varying are parts of log lines that differ from run to run.
var (
	varying = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}|[0-9]+|/[^ ]+`)
	words   = regexp.MustCompile(`[A-Za-z0-9_-]+`)
	// statuses are what a streams group waits for: which it is when a member asks depends on the moment.
	statuses = regexp.MustCompile(`(in the following statuses:).*`)
)

// withoutVarying leaves out what differs between two runs.
func withoutVarying(line string) string {
	line = words.ReplaceAllStringFunc(line, func(word string) string {
		if len(word) == 22 { // an id in base 64
			return "#"
		}
		return word
	})
	return statuses.ReplaceAllString(varying.ReplaceAllString(line, "#"), "$1")
}

// warningsOf returns the different lines of a log, each behind the part of the run that it belongs to.
func warningsOf(log string) (kinds []string) {
	part := ""
	for _, line := range strings.Split(log, "\n") {
		if name, ok := strings.CutPrefix(line, "== "); ok {
			part = name
			continue
		}
		if line = part + ": " + withoutVarying(line); line != part+": " && !slices.Contains(kinds, line) {
			kinds = append(kinds, line)
		}
	}
	return kinds
}
