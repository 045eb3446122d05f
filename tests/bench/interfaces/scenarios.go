package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// scenario is one feature through one interface. Only run is timed.
type scenario struct {
	name         string
	after        string // the scenario whose effect it needs
	topic        string // is created before it, and must have the records after it
	isOnlyNear   bool   // it is left out over the link, where it would only repeat a round trip many times
	prepare, run func(*site) error
}

// command runs Barnabas. In its words, @NAME is an input file, and BROKER and OTHER are addresses.
func command(line string) func(*site) error {
	return func(s *site) error { return s.barnabas(s.words(line)...) }
}

func (s *site) words(line string) []string {
	return strings.Fields(strings.NewReplacer("@", s.dir+"/", "BROKER", s.broker.kafka, "OTHER", s.other.kafka).Replace(line))
}

func consume(file, line string) func(*site) error {
	return func(s *site) error {
		return s.printRecords(file, s.program, s.words("consume --from-beginning --exit "+line)...)
	}
}

const (
	jsonV2       = "application/vnd.kafka.json.v2+json"
	producePlain = "produce, plain lines"
	applyAll     = "apply, all new"
)

func recordScenarios() []scenario {
	all := []scenario{
		{name: "kcat -P", topic: "kcat", run: func(s *site) error { return s.execute(nil, nil, "kcat", s.words("-P -b BROKER -t kcat -l @lines")...) }},
		{name: producePlain, topic: "plain", run: command("produce plain --file @lines")},
		{name: "consume, plain lines", after: producePlain, run: consume("printed", "plain")},
		{name: "consume -o json", after: producePlain, run: consume("consumed", "plain -o json")},
		{name: "consume --filter", after: producePlain, run: command("consume plain --exit --filter key==nil")},
		{name: "produce --json", after: "consume -o json", topic: "replayed", run: command("produce replayed --json --file consumed")},
	}
	for _, f := range [][2]string{{"Avro", "avro"}, {"JSON Schema", "json"}, {"Protobuf", "protobuf"}} {
		name, kind := f[0], f[1]
		all = append(all,
			scenario{name: "produce with " + name, topic: kind, prepare: command("schema register " + kind + "-value @" + kind + " --type " + kind),
				run: command("produce " + kind + " --value-schema latest --file @lines")},
			scenario{name: "consume with " + name, after: "produce with " + name, run: consume("printed", kind)})
	}
	return append(all, []scenario{
		{name: "copy", after: producePlain, run: command("copy plain --to OTHER")},
		{name: "backup", after: producePlain, run: command("backup saved plain")},
		{name: "restore", after: "backup", topic: "restored", run: command("restore saved plain --as restored --execute")},
		{name: "kafka-console-producer.sh", topic: "tool", run: func(s *site) error {
			lines, err := os.Open(s.path("lines"))
			if err != nil {
				return err
			}
			defer lines.Close()
			return s.execute(lines, nil, s.program, s.words("kafka-console-producer.sh --bootstrap-server BROKER --topic tool")...)
		}, isOnlyNear: true},
		{name: "kafka-console-consumer.sh", after: producePlain, run: func(s *site) error {
			line := "kafka-console-consumer.sh --bootstrap-server BROKER --topic plain --from-beginning --max-messages " + toJSON(len(s.records))
			return s.printRecords("printed", s.program, s.words(line)...)
		}},
		{name: "REST, 100 records in a request", topic: "hundreds", isOnlyNear: true, run: func(s *site) error { return s.post("hundreds", s.records, 100) }},
		{name: "REST, one record at a time", topic: "singles", run: func(s *site) error { return s.post("singles", s.singles(), 1) }},
		{name: "a Kafka client, one record at a time", topic: "client", run: (*site).produceSingles},
		{name: "REST, a stream of v3", topic: "stream", run: (*site).postStream},
		{name: "REST, a consumer", after: producePlain, run: (*site).pollAll},
		{name: "console, records", after: producePlain, run: page("/topics/plain/records")},
	}...)
}

func entryScenarios() []scenario {
	all := []scenario{
		{name: applyAll, run: command("apply -f @all.yaml --execute")},
		{name: "apply, no change", after: applyAll, run: command("apply -f @all.yaml")},
	}
	for _, line := range []string{"export", "topic list", "acl list", "acl lint", "schema list", "security report", "cluster status"} {
		all = append(all, scenario{name: line, after: applyAll, run: command(line)})
	}
	for _, line := range []string{"kafka-topics.sh --describe", "kafka-acls.sh --list", "kafka-configs.sh --describe --entity-type topics"} {
		all = append(all, scenario{name: strings.Fields(line)[0], after: applyAll, run: command(line + " --bootstrap-server BROKER")})
	}
	for _, path := range []string{"/", "/topics", "/schemas", "/security"} {
		all = append(all, scenario{name: "console, " + path, after: applyAll, run: page(path)})
	}
	for name, path := range map[string]string{"REST, /topics": "/topics", "registry, /schemas": "/schemas"} {
		all = append(all, scenario{name: name, after: applyAll, run: func(s *site) error {
			_, err := request("GET", s.broker.web+path, "", nil)
			return err
		}})
	}
	return append(all,
		scenario{name: "apply --prune", after: applyAll, run: command("apply -f @nothing.yaml --prune --prefix team. --execute")},
		scenario{name: "test broker, start and stop", isOnlyNear: true, run: (*site).startTestBroker})
}

func page(path string) func(*site) error {
	return func(s *site) error {
		_, err := request("GET", s.broker.console+path, "", nil)
		return err
	}
}

// singles returns the records that are written one at a time.
func (s *site) singles() [][]byte {
	s.spent.records = max(1, len(s.records)/100)
	if s.isFar {
		s.spent.records = min(s.spent.records, 10)
	}
	return s.records[:s.spent.records]
}

func (s *site) produceSingles() error {
	for _, value := range s.singles() {
		if err := s.client.ProduceSync(context.Background(), &kgo.Record{Topic: "client", Value: value}).FirstErr(); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) post(topic string, records [][]byte, each int) error {
	for some := range slices.Chunk(records, each) {
		body := slices.Concat([]byte(`{"records":[{"value":`), bytes.Join(some, []byte(`},{"value":`)), []byte(`}]}`))
		if _, err := request("POST", s.broker.web+"/topics/"+topic, jsonV2, body); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) postStream() error {
	const before, after = `{"value":{"type":"JSON","data":`, "}}\n"
	m, err := kadm.NewClient(s.client).BrokerMetadata(context.Background())
	if err == nil {
		body := slices.Concat([]byte(before), bytes.Join(s.records, []byte(after+before)), []byte(after))
		_, err = request("POST", s.broker.web+"/v3/clusters/"+m.Cluster+"/topics/stream/records", "application/json", body)
	}
	return err
}

func (s *site) pollAll() error {
	const v2 = "application/vnd.kafka.v2+json"
	group := s.broker.web + "/consumers/bench"
	if _, err := request("POST", group, v2, []byte(`{"name":"one","format":"json","auto.offset.reset":"earliest"}`)); err != nil {
		return err
	}
	_, err := request("POST", group+"/instances/one/subscription", v2, []byte(`{"topics":["plain"]}`))
	for count := 0; err == nil && count < len(s.records); {
		var text []byte
		text, err = request("GET", group+"/instances/one/records?timeout=20000", jsonV2, nil)
		polled := bytes.Count(text, []byte(`"offset":`))
		if err == nil && polled == 0 {
			err = errors.New("a poll has returned no records")
		}
		count += polled
	}
	_, deleteErr := request("DELETE", group+"/instances/one", v2, nil)
	return errors.Join(err, deleteErr)
}
