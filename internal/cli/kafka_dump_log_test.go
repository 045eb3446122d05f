package cli_test

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A segment with its indexes, damaged in four places, as kafka-dump-log.sh of Apache Kafka 3.9.2 prints it.
func TestDumpLogPrintsWhatApacheDoes(t *testing.T) {
	batch := func(dst []byte, opts protocol.BatchOptions, offset int64, records ...protocol.Record) []byte {
		start := len(dst)
		dst, err := protocol.AppendBatch(dst, opts, records...)
		if err != nil {
			t.Fatal(err)
		}
		protocol.SetBatchOffset(dst[start:], offset, 3)
		return dst
	}
	log := batch(nil, protocol.BatchOptions{}, 100,
		protocol.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1000, Headers: []protocol.Header{{Key: []byte("a")}, {Key: []byte("b")}}},
		protocol.Record{Timestamp: 1001})
	second := len(log)
	log = batch(log, protocol.BatchOptions{Producer: &protocol.Producer{ID: 7, Epoch: 1, BaseSequence: 5}},
		102, protocol.Record{Value: []byte("x"), Timestamp: 1002})
	log[len(log)-2] ^= 1 // the checksum is wrong now
	third := len(log)
	log = protocol.AppendEndTxnBatch(log, 7, 1, 1003, protocol.EndTxnMarker{Commit: true, CoordinatorEpoch: 2})
	protocol.SetBatchOffset(log[third:], 110, 3)
	log = append(log, 0, 0, 0)

	index := binary.BigEndian.AppendUint32(nil, 2)
	index = binary.BigEndian.AppendUint32(index, uint32(second))
	index = binary.BigEndian.AppendUint32(index, 4) // it is 10
	index = binary.BigEndian.AppendUint32(index, uint32(third))
	timeIndex := binary.BigEndian.AppendUint64(nil, 999) // it is 1001
	timeIndex = binary.BigEndian.AppendUint32(timeIndex, 1)

	dir := t.TempDir()
	base := filepath.Join(dir, "00000000000000000100")
	for suffix, content := range map[string][]byte{".log": log, ".index": index, ".timeindex": timeIndex} {
		if err := os.WriteFile(base+suffix, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile("testdata/dump-log.golden")
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	for _, args := range []string{"--print-data-log", "--verify-index-only"} {
		all := []string{"kafka-dump-log.sh", "--files", base + ".log," + base + ".index," + base + ".timeindex", args}
		out.WriteString("$ kafka-dump-log.sh " + args + "\n")
		if code := cli.Run(all, cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}); code != 0 {
			t.Errorf("exit code %d", code)
		}
	}
	if got := strings.ReplaceAll(out.String(), dir, "DIR"); got != string(golden) {
		t.Errorf("it prints\n%s\nwant\n%s", got, golden)
	}
}

// Logs of coordinators, written by Barnabas, and of metadata, written by Apache Kafka, as kafka-dump-log.sh
// of Apache Kafka 4.4.0 decodes them.
func TestDumpLogDecodesRecordsAsApacheDoes(t *testing.T) {
	t.Chdir("testdata/dump-log")
	golden, err := os.ReadFile("apache-4.4.0.golden")
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	for line := range strings.Lines(string(golden)) {
		command, ok := strings.CutPrefix(line, "$ ")
		if !ok {
			continue
		}
		out.WriteString(line)
		if code := cli.Run(strings.Fields(command),
			cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}); code != 0 {
			t.Errorf("%sexit code %d", command, code)
		}
	}
	got, want := strings.Split(out.String(), "\n"), strings.Split(string(golden), "\n")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("line %d is\n%s\nwant\n%s", i+1, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d lines, want %d", len(got), len(want))
	}
}
