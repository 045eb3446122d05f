//go:build peers

package assign

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// apache runs the assignors of Apache Kafka's jar. testdata/Assignors.java describes the lines.
type apache struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Reader

	runs   int  // how often each timed round runs the assignor at least; 0 for no timing
	hashed bool // the assignor gets the members in the order of a hash map, and not in ours
	nanos  int  // the CPU time of one run for the last request
}

func startApache(t *testing.T, options ...string) *apache {
	cache := peers.CacheFor(t)
	classPath, err := cache.JavaWithBroker(peers.Apache44.Version(), "broker/group/internal/assign/testdata/Assignors.java")
	if err != nil {
		t.Fatal(err)
	}
	java := exec.CommandContext(t.Context(), "java", slices.Concat(options, []string{"-cp", classPath, "Assignors"})...)
	var stderr strings.Builder
	java.Stderr = &stderr
	in, err := java.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := java.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := java.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = java.Wait() // the context has killed it
		if t.Failed() {
			t.Log(stderr.String())
		}
	})
	return &apache{t: t, in: in, out: bufio.NewReader(out)}
}

// quickStart has the options of a JVM that is not timed.
var quickStart = []string{"-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"}

func listText(list []int32) string {
	return fmt.Sprint(len(list), " ", strings.Trim(fmt.Sprint(list), "[]"), " ")
}

func digit(b bool) int32 {
	if b {
		return 1
	}
	return 0
}

// ask returns the lists of the response to each request. Sending many requests at once saves round trips.
func (a *apache) ask(assignor string, requests ...string) (responses [][][]int32) {
	var text strings.Builder
	for _, request := range requests {
		fmt.Fprintln(&text, assignor, a.runs, digit(a.hashed), request)
	}
	written := make(chan error, 1)
	go func() {
		_, err := io.WriteString(a.in, text.String())
		written <- err
	}()
	for range requests {
		responses = append(responses, a.readResponse())
	}
	if err := <-written; err != nil {
		a.t.Fatal(err)
	}
	return responses
}

func (a *apache) readResponse() (lists [][]int32) {
	line, err := a.out.ReadString('\n')
	if err != nil {
		a.t.Fatal(err)
	}
	var all []int32
	for word := range strings.FieldsSeq(line) {
		a.nanos, err = strconv.Atoi(word) // the last number stays
		if err != nil {
			a.t.Fatalf("Java wrote %q", line)
		}
		all = append(all, int32(a.nanos))
	}
	for ; len(all) > 1; all = all[1+all[0]:] {
		lists = append(lists, all[1:1+all[0]])
	}
	return lists
}

func groupQuestion(g *Group) string {
	var text strings.Builder
	fmt.Fprint(&text, listText(g.Starts), len(g.Members), " ")
	for _, m := range g.Members {
		fmt.Fprintf(&text, "%s %s %s%s", m.ID, cmp.Or(m.InstanceID, "-"), listText(m.Topics), listText(m.Previous))
	}
	return text.String()
}

func applicationQuestion(app *Application) string {
	var text strings.Builder
	var isStateful []int32
	for _, is := range app.IsStateful {
		isStateful = append(isStateful, digit(is))
	}
	fmt.Fprint(&text, listText(app.Starts), listText(isStateful), app.Standbys, len(app.Threads), " ")
	for _, m := range app.Threads {
		var tasks []int32
		var offsets []int64
		for _, s := range m.Stored {
			tasks, offsets = append(tasks, s.Task), append(offsets, s.Offset)
		}
		fmt.Fprintf(&text, "%d %s%s%s%s ", m.Process, listText(m.Active), listText(m.Standby), listText(tasks), strings.Trim(fmt.Sprint(offsets), "[]"))
	}
	return text.String()
}
