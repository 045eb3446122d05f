package cli_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

var smallCoordinators = []string{"offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1"}

// workUntil finishes jobs as a member of the share group mailer, up to a last one, and returns them.
func workUntil(o *operator, last string) string {
	o.t.Helper()
	worker, err := kgo.NewClient(kgo.SeedBrokers(o.bootstrap), kgo.ShareGroup("mailer"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		o.t.Fatal(err)
	}
	defer worker.Close()
	ctx, cancel := context.WithTimeout(o.t.Context(), time.Minute)
	defer cancel()
	var jobs []string
	for !slices.Contains(jobs, last) && ctx.Err() == nil {
		for _, r := range worker.PollFetches(ctx).Records() {
			jobs = append(jobs, string(r.Value))
			r.Ack(kgo.AckAccept)
		}
	}
	if err := worker.FlushAcks(ctx); err != nil {
		o.t.Fatalf("after the jobs %q: %v", jobs, err)
	}
	return strings.Join(jobs, " ")
}

func TestRestoredQueueDeliversItsWaitingJobs(t *testing.T) {
	t.Parallel()
	from := oneBroker(t, smallCoordinators...)
	from.run(0, "topic", "create", "jobs", "-p", "1")
	from.run(0, "topic", "create", "dlq.jobs", "-c", "errors.deadletterqueue.group.enable=true")
	from.run(0, "config", "set", "group", "mailer", "share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq.jobs")
	from.run(0, "config", "set", "group", "future", "consumer.session.timeout.ms=50000")
	from.run(0, "produce", "jobs", "done")
	workUntil(from, "done")
	from.run(0, "config", "delete", "group", "mailer", "share.auto.offset.reset")
	from.run(0, "config", "set", "group", "mailer", "share.delivery.count.limit=7")
	idle := from.backup("jobs")
	from.run(0, "produce", "jobs", "first", "second")
	busy := from.backup("*")
	settingsOf := func(o *operator, group string) string { return o.run(0, "config", "describe", "group", group) }

	for name, transfer := range map[string]func(to *operator){
		"restore": func(to *operator) {
			to.expect("setting of group mailer: errors.deadletterqueue.topic.name=dlq.jobs", to.run(0, "restore", busy))
			if strings.Contains(settingsOf(to, "mailer"), "dlq.jobs") {
				to.t.Error("the preview has changed settings")
			}
			to.expect("settings of 2 groups", to.run(0, "restore", busy, "-x"))
			to.expect("50000", settingsOf(to, "future"))
		},
		"restore of one topic of an idle queue": func(to *operator) {
			to.expect("settings of 1 group", to.run(0, "restore", idle, "jobs", "-x"))
			to.run(0, "produce", "jobs", "first", "second")
		},
		"copy": func(to *operator) { from.run(0, "copy", "*", "--groups", "--to", to.bootstrap) },
	} {
		t.Run(name, func(t *testing.T) {
			to := oneBroker(t, smallCoordinators...)
			to.run(0, "config", "set", "group", "mailer", "share.delivery.count.limit=9")
			transfer(to)
			settings := to.run(0, "config", "describe", "group", "mailer", "-o", "json")
			to.expect(`"dlq.jobs"`, settings)
			to.expect(`"9"`, settings)
			// While jobs wait, the finished ones of the last acknowledgement can be delivered again.
			if jobs := workUntil(to, "second"); jobs != "first second" && (jobs != "done first second" || strings.Contains(name, "idle")) {
				t.Errorf("the worker gets %q", jobs)
			}
		})
	}
}

func TestRejectedSettingsOfAGroupDoNotBlockARestore(t *testing.T) {
	t.Parallel()
	from, to := oneBroker(t, "group.consumer.max.session.timeout.ms=900000"), oneBroker(t)
	from.run(0, "produce", "orders", "one")
	from.run(0, "config", "set", "group", "slow", "consumer.session.timeout.ms=800000")
	dir := from.backup("orders")
	to.expect("the restore would lack the settings of group slow", to.run(1, "restore", dir))
	to.expect("the restore lacks the settings of group slow", to.run(1, "restore", dir, "-x"))
	to.expectRun("consume orders --from-beginning --exit", 0, "one", "")
}

func TestAuditTopicDoesNotBlockARestoreOrACopy(t *testing.T) {
	t.Parallel()
	start := func(user string) *operator {
		o := oneBroker(t, "barnabas.audit.topic=audit-events", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:ANONYMOUS", "log.retention.hours=168")
		o.run(0, "acl", "create", "--allow-principal", "User:"+user, "--operation", "Read", "--topic", "payments")
		testkit.Eventually(t, "an audit event", func() bool {
			return strings.Contains(o.run(0, "consume", "audit-events", "--from-beginning", "--exit"), user)
		})
		return o
	}
	from, to := start("ledger"), start("other")
	from.run(0, "produce", "payments", "only-payment")
	from.run(0, "config", "set", "cluster", "log.retention.ms=3d")
	dir := from.backup("*")

	to.expect("audit-events is left out", to.run(0, "restore", dir, "--acls", "-x"))
	to.expect("User:ledger", to.run(0, "acl", "list"))
	to.expectRun("consume payments --from-beginning --exit", 0, "only-payment", "")
	to.expect("under another name with --as", to.run(1, "restore", dir, "audit-events", "-x"))
	to.expect("the cluster manages the topic", to.run(1, "restore", dir, "payments", "--as", "audit-events", "-x"))
	to.run(0, "restore", dir, "audit-events", "--as", "old-audit", "-x")
	to.expect("ledger", to.run(0, "consume", "old-audit", "--from-beginning", "--exit"))

	to.expect("audit-events is left out", from.run(0, "copy", "*", "--append", "--to", to.bootstrap))
	to.expect("the audit topic of the target", from.run(1, "copy", "audit-events", "--append", "--to", to.bootstrap))

	// The settings of a backup must still not delete the events that the target has.
	to = start("other")
	from.run(0, "config", "set", "topic", "audit-events", "retention.ms=-1")
	from.run(0, "config", "set", "topic", "payments", "retention.ms=-1")
	from.run(0, "config", "set", "cluster", "log.retention.ms=1", "-x")
	to.expect("it could delete records of audit-events", to.run(1, "restore", from.backup("--no-records"), "--acls"))
}

func TestURLIsNotTakenForADirectory(t *testing.T) {
	o := oneBroker(t)
	o.run(0, "produce", "payments", "one")
	dir := t.TempDir()
	t.Chdir(dir)
	for _, line := range []string{"backup URL payments", "restore URL", "export URL", "topic undelete payments --merge URL -x", "cert ca --dir URL",
		"mirror undo m --save-to URL", "cluster plan --out URL"} {
		for _, url := range []string{"s3://backups/monday", "file://" + filepath.ToSlash(dir) + "/monday"} {
			o.expect("not a URL", o.run(2, strings.Fields(strings.Replace(line, "URL", url, 1))...))
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the working directory has %v: %v", files, err)
	}
}
