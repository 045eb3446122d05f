package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

// auditQuestion is a search, and the commands by which a user would get the same entries from the files.
type auditQuestion struct {
	name, grep, jq string
	flags          []string
}

// auditQuestions give grep only one fixed text. So it has less to do than a search, which also looks for ACLs by prefix, and for gaps.
var auditQuestions = []auditQuestion{
	{"a topic", "payments", `.resource == "Topic:payments" and .outcome != "ended"`, []string{"--topic", "payments", "--kind", "access"}},
	{"a user", "service-042", `.principal == "User:service-042" and .outcome != "ended"`, []string{"--principal", "User:service-042"}},
	{"a rare API", "DeleteRecords", `.api == "DeleteRecords"`, []string{"--api", "DeleteRecords"}},
	{"all denials", "denied", `.outcome == "denied"`, []string{"--outcome", "denied"}},
}

// auditHistoryLength is the age of the oldest entry.
const auditHistoryLength = 7 * 24 * time.Hour

// measureAuditSearch searches 1 GB on three nodes. The files are in the page cache, for grep too.
func measureAuditSearch(b *clusterBench) {
	path := func(node int32) string { return filepath.Join(b.dir, fmt.Sprint("audit-", node), "audit.log") }
	var files []string
	for node := int32(1); node <= clusterSize; node++ {
		written, err := writeAuditHistory(path(node), node, 1_000_000_000/clusterSize)
		if err != nil {
			b.table.fail(string(b.kind), "search", err)
			return
		}
		files = append(files, written...)
	}
	b.configure = func(n *cluster.Node, config map[string]string) { config["barnabas.audit.log.file"] = path(n.ID) }
	b.run(context.Background(), []clusterScenario{{name: "search", run: func(ctx context.Context, b *clusterBench) error {
		// The topic has no follower, whose reads would be further entries.
		if _, err := b.admin.CreateTopic(ctx, 1, 1, map[string]*string{"barnabas.audit.access": new("true")}, "payments"); err != nil {
			return err
		}
		for range 3 {
			for _, q := range auditQuestions {
				if err := b.compareAuditSearch(q, files); err != nil {
					return fmt.Errorf("%s: %w", q.name, err)
				}
			}
		}
		return nil
	}}})
}

// compareAuditSearch counts the CPU time of the command and of all nodes.
func (b *clusterBench) compareAuditSearch(q auditQuestion, files []string) (err error) {
	program := b.other
	if b.kind != otherBarnabas {
		if program, err = b.cache.Barnabas(); err != nil {
			return err
		}
	}
	since := time.Now().Add(-auditHistoryLength - time.Hour).Format(time.RFC3339)
	search := exec.Command(program, append([]string{"audit", "search", "-b", b.brokers[0].Addr, "-o", "json", "--since", since}, q.flags...)...)
	var ours commandCost
	ofNodes, err := b.used(func() (err error) {
		ours, err = runAndCountLines(search)
		return err
	})
	if err != nil {
		return err
	}
	const script = `set -o pipefail; LC_ALL=C grep -hF "$1" "${@:3}" | jq -c "select($2)"`
	theirs, err := runAndCountLines(exec.Command("bash", append([]string{"-c", script, "bash", q.grep, q.jq}, files...)...))
	if err != nil {
		return err
	}
	if ours.lines != theirs.lines || ours.lines == 0 {
		return fmt.Errorf("the search has found %d entries, and grep with jq %d", ours.lines, theirs.lines)
	}
	node, err := procfs.Read(b.brokers[0].Pid)
	b.add(q.name+": entries", "", float64(ours.lines))
	b.add(q.name+": search", "cpu-s", (ours.cpu + ofNodes).Seconds())
	b.add(q.name+": grep with jq", "cpu-s", theirs.cpu.Seconds())
	b.add(q.name+": search, elapsed", "s", ours.elapsed.Seconds())
	b.add(q.name+": grep with jq, elapsed", "s", theirs.elapsed.Seconds())
	b.add(q.name+": peak RSS of the command", "MB", mb(ours.peakRSS))
	b.add(q.name+": peak RSS of a node", "MB", mb(node.PeakRSS))
	return err
}

// commandCost is what a command has used, with its children.
type commandCost struct {
	cpu, elapsed time.Duration
	lines        int
	pid          int
	peakRSS      int64 // at its last output; the rusage of a child would include this process
}

// Write counts the lines of the command's output.
func (c *commandCost) Write(output []byte) (int, error) {
	c.lines += bytes.Count(output, []byte("\n"))
	if s, err := procfs.Read(c.pid); err == nil {
		c.peakRSS = max(c.peakRSS, s.PeakRSS)
	}
	return len(output), nil
}

func runAndCountLines(cmd *exec.Cmd) (c commandCost, err error) {
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.StdoutPipe()
	began := time.Now()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return c, err
	}
	c.pid = cmd.Process.Pid
	_, copyErr := io.Copy(&c, output)
	err = cmd.Wait()
	c.elapsed, c.cpu = time.Since(began), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()
	return c, errors.Join(err, copyErr)
}

// writeAuditHistory writes the files of a node, and returns their paths. The entries look like those of a chain, but their MACs
// are random. 200 services log in and use 100 topics. One request in 50 is denied.
func writeAuditHistory(path string, node int32, size int64) (files []string, _ error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	const fileBytes = 64 << 20
	random, began := rand.New(rand.NewPCG(uint64(node), 0)), time.Now().UTC().Add(-auditHistoryLength)
	var text []byte
	seq, pos, mac := 0, int64(0), "none"
	add := func(e *audit.Event) {
		e.Node, e.Time = node, began.Add(time.Duration(float64(pos)/float64(size)*float64(auditHistoryLength-time.Hour)))
		line, _ := json.Marshal(e)
		from, next := len(text), fmt.Sprintf("%016x%016x%016x%016x", random.Uint64(), random.Uint64(), random.Uint64(), random.Uint64())
		seq++
		text = fmt.Appendf(text, `{"seq":%d,%s,"pos":%d,"key":"5f0c9a7be1d24836","prev":"%s","mac":"%s"}`+"\n", seq, line[1:len(line)-1], pos, mac, next)
		pos, mac = pos+int64(len(text)-from), next
	}
	add(&audit.Event{Kind: audit.Coverage, Outcome: audit.Founded})
	for connection := uint64(1); pos < size; connection++ {
		e := randomAuditEvent(random, connection)
		add(&e)
		if e.Outcome == audit.Allowed || e.Kind == audit.Authentication {
			e.Outcome, e.Since = audit.Ended, e.Time
			add(&e)
		}
		if len(text) >= fileBytes || pos >= size {
			name := fmt.Sprintf("%s.%010d", path, len(files)+1)
			if pos >= size { // the node continues the last file; a search would report a hole before a new one
				name = path
			}
			if err := errors.Join(os.WriteFile(name, text, 0o600), os.Chtimes(name, e.Time, e.Time)); err != nil {
				return nil, err
			}
			files, text = append(files, name), text[:0]
		}
	}
	return files, nil
}

func randomAuditEvent(random *rand.Rand, connection uint64) audit.Event {
	service, topic := fmt.Sprintf("service-%03d", random.IntN(200)), "Topic:payments"
	if n := random.IntN(100); n > 0 {
		topic = fmt.Sprint("Topic:", []string{"orders", "inventory", "shipments", "customers"}[n%4], "-", n)
	}
	e := audit.Event{Kind: audit.Access, Outcome: audit.Allowed, Principal: "User:" + service, Peer: fmt.Sprintf("10.0.%d.%d", random.IntN(8), random.IntN(250)),
		Listener: "SASL_SSL", Connection: connection, ClientID: service + "-app", API: "Fetch", Version: 17, CorrelationID: random.Int32N(1000),
		Operation: "Read", Resource: topic}
	switch n := random.IntN(10_000); {
	case n == 0:
		e.Kind, e.Outcome, e.API, e.Operation, e.Resource = audit.Administration, audit.Succeeded, "DeleteRecords", "", ""
		e.Changes = []audit.Change{{Resource: "Topic:orders-4-0", What: "delete records before offset 1000"}}
	case n <= 200:
		e.Kind, e.Outcome, e.Resource, e.Reason = audit.Authorization, audit.Denied, "Topic:salaries", "no ACL allows it"
	case n <= 4000:
		e.Kind, e.Outcome, e.Mechanism = audit.Authentication, audit.Succeeded, "SCRAM-SHA-512"
		e.ClientID, e.API, e.Version, e.CorrelationID, e.Operation, e.Resource = "", "", 0, 0, "", ""
	case n <= 7000:
		e.API, e.Version, e.Operation = "Produce", 12, "Write"
	}
	return e
}
