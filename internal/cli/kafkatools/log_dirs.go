package kafkatools

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// The JSON document of kafka-log-dirs, with its fields in Apache's order.
type (
	kafkaLogDirs struct {
		Brokers []kafkaLogDirsBroker `json:"brokers"`
		Version int                  `json:"version"`
	}
	kafkaLogDirsBroker struct {
		Broker  int32         `json:"broker"`
		LogDirs []kafkaLogDir `json:"logDirs"`
	}
	kafkaLogDir struct {
		Partitions []kafkaLogDirPartition `json:"partitions"`
		Error      *string                `json:"error"`
		LogDir     string                 `json:"logDir"`
	}
	kafkaLogDirPartition struct {
		Partition string `json:"partition"`
		Size      int64  `json:"size"`
		OffsetLag int64  `json:"offsetLag"`
		IsFuture  bool   `json:"isFuture"`
	}
)

// runKafkaLogDirs prints what is in the log directories of brokers.
func runKafkaLogDirs(e *env, args []string) error {
	describe, topics, list := false, "", ""
	f := e.newToolFlags()
	f.Bool(&describe, "describe", 0, "describe the log directories")
	f.String(&topics, "topic-list", 0, "TOPIC,...", "only these topics")
	f.String(&list, "broker-list", 0, "1,2", "only these brokers")
	if err := e.parseAdminFlags(f, args); err != nil {
		return err
	}
	if !describe {
		return &cmdline.UsageError{Message: "Missing required argument \"[describe]\""}
	}
	brokers, err := cmdline.ParseBrokerIDs(cmdline.SplitList(list))
	if err != nil {
		return err
	}
	slices.Sort(brokers)
	return e.withAdmin(func(ctx context.Context, a *admin) error {
		listed, err := a.ListBrokers(ctx)
		if err != nil {
			return session.WrapFailure(err, "cannot list brokers")
		}
		if unknown := ops.Without(brokers, listed.NodeIDs()); len(unknown) > 0 {
			return &toolError{text: fmt.Sprintf("ERROR: The given brokers do not exist from --broker-list: %s. Current existent brokers: %s",
				joinWithCommas(unknown), joinWithCommas(listed.NodeIDs()))}
		}
		if brokers == nil {
			brokers = listed.NodeIDs()
		}
		fmt.Fprintln(e.Stdout, "Querying brokers for log directories information")
		doc := kafkaLogDirs{Brokers: []kafkaLogDirsBroker{}, Version: 1}
		for _, id := range brokers {
			dirs, err := a.LogDirs(ctx, id)
			if err != nil {
				return err
			}
			doc.Brokers = append(doc.Brokers, kafkaLogDirsBroker{id, kafkaLogDirsOf(dirs, cmdline.SplitList(topics))})
		}
		fmt.Fprintln(e.Stdout, "Received log directory information from brokers", joinWithCommas(brokers))
		return json.NewEncoder(e.Stdout).Encode(doc)
	})
}

// kafkaLogDirsOf describes the log directories of a broker and their partitions of the given topics. An empty list means all
// topics.
func kafkaLogDirsOf(dirs kadm.DescribedLogDirs, topics []string) []kafkaLogDir {
	all := []kafkaLogDir{}
	for _, dir := range dirs.Sorted() {
		d := kafkaLogDir{Partitions: []kafkaLogDirPartition{}, LogDir: dir.Dir}
		if dir.Err != nil {
			class := dir.Err.Error()
			if errors.Is(dir.Err, kerr.KafkaStorageError) {
				class = "org.apache.kafka.common.errors.KafkaStorageException"
			}
			d.Error = &class
		}
		for _, p := range dir.Topics.Sorted() {
			if len(topics) == 0 || slices.Contains(topics, p.Topic) {
				d.Partitions = append(d.Partitions,
					kafkaLogDirPartition{Partition: fmt.Sprintf("%s-%d", p.Topic, p.Partition), Size: p.Size, OffsetLag: p.OffsetLag, IsFuture: p.IsFuture})
			}
		}
		all = append(all, d)
	}
	return all
}
