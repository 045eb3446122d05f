//go:build long

package gray

import (
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

func TestOneWrongClockDeletesNothing(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the test changes machine code")
	}
	config := map[string]string{
		"log.retention.ms": "3600000", "log.retention.check.interval.ms": "200",
		"offsets.retention.minutes": "60", "offsets.retention.check.interval.ms": "200", "offsets.topic.num.partitions": "3",
	}
	runCases(t, 1, []testCase{{name: "jump", options: cluster.Options{Config: config}, run: clockJumps}})
}

// Each broker in turn is two hours ahead, so each role is hit. When all are ahead, the records expire.
func clockJumps(s *scene) {
	s.startWriter()
	s.writer.Stop()
	var offsets kadm.Offsets
	offsets.AddOffset(writer.Topic, 0, 1, -1)
	testkit.Eventually(s, "a commit", func() error { return s.c.Admin.CommitAllOffsets(s.Context(), "group", offsets) })
	for _, n := range s.c.Nodes() {
		s.shiftClock(n, 2*time.Hour)
		time.Sleep(3 * time.Second)
		s.shiftClock(n, 0)
	}
	if kept, err := s.c.Admin.FetchOffsets(s.Context(), "group"); err != nil || len(kept) == 0 {
		s.Fatalf("the committed offset is gone: %v", err)
	}
	s.must(s.writer.Verify())

	restarted := s.otherBroker()
	s.must(s.c.StopNodes(restarted))
	for _, n := range s.brokersBut(restarted) {
		s.shiftClock(n, 2*time.Hour)
	}
	s.must(restarted.Start()) // it compares the clocks at its start
	s.shiftClock(restarted, 2*time.Hour)
	testkit.Eventually(s, "retention by the time of the majority", func() bool {
		logged, _ := os.ReadFile(restarted.LogPath)
		return strings.Contains(string(logged), "retention time breach")
	})
}

// shiftClock sets the wall clock of a node ahead. Linux has no such clock for one process, so it changes the constant that
// time.Now adds to the seconds. That is the operand of a MOV, shortly before a shift by 33 bits.
func (s *scene) shiftClock(n *cluster.Node, ahead time.Duration) {
	const secondsFrom1885To1970 = 2682288000
	program, err := elf.Open(s.c.Program)
	s.must(err)
	defer program.Close()
	section := program.Section(".text")
	code, err := section.Data()
	s.must(err)
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", n.Pid), os.O_WRONLY, 0)
	s.must(err)
	defer memory.Close()
	for at := 1; at < len(code)-20; at++ {
		if code[at-1]&^7 != 0xb8 || binary.LittleEndian.Uint32(code[at:]) != secondsFrom1885To1970 {
			continue
		}
		for next := at + 4; next <= at+16; next++ {
			if isShift := code[next] == 0xc1 && code[next+1]&^7 == 0xe8 && code[next+2] == 33; isShift {
				operand := binary.LittleEndian.AppendUint32(nil, secondsFrom1885To1970+uint32(ahead.Seconds()))
				_, err := memory.WriteAt(operand, int64(section.Addr)+int64(at))
				s.must(err)
				return
			}
		}
	}
	s.Fatal("time.Now has other code in this version of Go")
}
