package stored

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/barnabas-broker/barnabas/brokertest"
	_ "github.com/barnabas-broker/barnabas/brokertest/full" // for the schema registry
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

const (
	powerCut  = "power-cut.tar.gz"
	cleanStop = "clean-stop.tar.gz"

	password       = "the password of alice"
	onlyInJournal  = "acknowledged before the cut"
	customerSchema = `{"type":"record","name":"Customer","fields":[{"name":"name","type":"string"}]}`
	parcelSchema   = `{"type":"record","name":"Parcel","fields":[{"name":"grams","type":"int"}]}`
)

var (
	compressible = `"` + strings.Repeat("ab", 100) + `"`
	orders       = []string{
		`0@0 "codec 0" ` + compressible, `0@1 "codec 1" ` + compressible, `0@2 "codec 2" ` + compressible, `0@3 "codec 3" ` + compressible,
		`0@4 "codec 4" ` + compressible, `0@5 null "newer order"`, `0@6 null "` + onlyInJournal + `"`,
		`1@0 "\xff\x00" "" null=null b="\xfe"`, `1@1 "no value" null`,
	}
	customers = []string{`0@0 "1" "\x00\x00\x00\x00\x01\x06Ada"`}
	cards     = []string{`0@0 "first key" "4111 1111"`, `0@1 "second key" "5500 0000"`, `0@2 "in the journal" "3400 0000"`}
	history   = []string{`0@0 null "monday"`, `0@1 null "tuesday"`, `0@2 null "wednesday"`}
)

func TestStoredDataOpens(t *testing.T) {
	archives, _ := filepath.Glob(filepath.Join("testdata", "*", powerCut)) // the pattern is valid
	if len(archives) == 0 {
		t.Fatal("testdata has no archives")
	}
	for _, archive := range archives {
		folder := filepath.Dir(archive)
		t.Run(filepath.Base(folder), func(t *testing.T) { checkFolder(t, folder) })
	}
}

// A backup of version 1 has no schemas, and no metadata of offsets.
func TestBackupOfVersion1IsRestored(t *testing.T) {
	s := restoreBackup(t, "testdata/71a6f2d9/backup")
	expect(t, "offsets", s.offsets(t, "billing"), `orders-0@4 ""`)
}

func checkFolder(t *testing.T, folder string) {
	for _, name := range []string{powerCut, cleanStop} {
		archive := filepath.Join(folder, name)
		t.Run(name, func(t *testing.T) {
			f := unpack(t, archive)
			if name == powerCut {
				checkJournalIsNeeded(t, f)
			}
			checkNode(t, f)
		})
		t.Run("bucket of "+name, func(t *testing.T) { checkRestoreFromBucket(t, unpack(t, archive)) })
	}
	checkVersion2 := func(t *testing.T, s *server) {
		expect(t, "offsets", s.offsets(t, "billing"), `orders-0@4 "a note"`)
		expect(t, "schemas", s.schemas(t), "customers-value 1 "+customerSchema)
	}
	t.Run("backup", func(t *testing.T) { checkVersion2(t, restoreBackup(t, filepath.Join(folder, "backup"))) })
	t.Run("encrypted backup", func(t *testing.T) {
		s := restoreBackup(t, filepath.Join(folder, "encrypted-backup"), "--key-file", filepath.Join(folder, "backup.key"))
		checkVersion2(t, s)
		expect(t, "cards", s.records(t, "cards"), cards...)
	})
}

// checkJournalIsNeeded checks the archive itself: the tests prove nothing about the journal if the segments have all records.
func checkJournalIsNeeded(t *testing.T, f files) {
	var found []string
	for name, content := range readTree(t, f.path("disk/data")) {
		if strings.Contains(content, onlyInJournal) {
			found = append(found, name)
		}
	}
	if len(found) != 1 || !strings.HasPrefix(found[0], ".barnabas-journal") {
		t.Fatalf("the newest record is in %q, want only in the journal", found)
	}
}

func checkNode(t *testing.T, f files) {
	s := f.start(t)
	expect(t, "orders", s.records(t, "orders"), orders...)
	expect(t, "customers", s.records(t, "customers"), customers...)
	expect(t, "trimmed", s.records(t, "trimmed"), `0@1 null "kept"`)
	expect(t, "history", s.records(t, "history"), history...)
	if f.has("cluster.key") {
		expect(t, "cards", s.records(t, "cards"), cards...)
	}
	expect(t, "schemas", s.schemas(t), "customers-value 1 "+customerSchema, "parcels-value 2 "+parcelSchema)
	checkMetadata(t, s)
	checkLogins(t, s)
	checkTransactions(t, s)
	checkGroups(t, s)

	s.run(t, "topic", "undelete", "drafts", "--execute")
	expect(t, "drafts", s.records(t, "drafts"), `0@0 null "older draft"`, `0@1 null "newer draft"`, `0@2 null "newest draft"`)

	// The verification covers the entries of the earlier node, and those that this one has added to the chain.
	s.run(t, "audit", "verify", f.path("audit/audit.log"), "--key-file", f.path("audit.key"), "--node", "1")
	if found := s.run(t, "audit", "search", f.path("audit/audit.log"), "--api", "DeleteTopics"); !strings.Contains(found, "drafts") {
		t.Errorf("the audit log lacks the deletion of drafts:\n%s", found)
	}
}

func checkMetadata(t *testing.T, s *server) {
	expect(t, "settings of orders", s.settings(t, "orders"), "partitions: 2", "max.message.bytes=500000", "retention.ms=-1")
	expect(t, "settings of customers", s.settings(t, "customers"), "partitions: 1", "cleanup.policy=compact")
	if got := s.clusterSettings(t); !slices.Contains(got, "log.cleaner.delete.retention.ms=31536000000") {
		t.Errorf("settings of the cluster: %q", got)
	}
	expect(t, "quotas", s.quotas(t), "{user=alice} producer_byte_rate=1000000")
	expect(t, "ACLs", s.acls(t), "ALLOW User:alice * DESCRIBE LITERAL TOPIC orders", "ALLOW User:alice * READ LITERAL GROUP billing",
		"ALLOW User:alice * READ LITERAL TOPIC orders", "DENY User:guest * ALL PREFIXED TOPIC pay")
}

func checkLogins(t *testing.T, s *server) {
	topicsOf := func(login sasl.Mechanism) ([]string, error) {
		topics, err := kadm.NewClient(s.client(t, kgo.SeedBrokers(s.loginAddress), kgo.SASL(login))).ListTopics(t.Context())
		return topics.Names(), err
	}
	alice := scram.Auth{User: "alice", Pass: password}
	for _, login := range []sasl.Mechanism{alice.AsSha256Mechanism(), alice.AsSha512Mechanism()} {
		topics, err := topicsOf(login)
		must(t, err)
		expect(t, "topics of alice", topics, "orders")
	}
	if _, err := topicsOf(scram.Auth{User: "alice", Pass: "a guess"}.AsSha512Mechanism()); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("a wrong password: %v", err)
	}
}

func checkTransactions(t *testing.T, s *server) {
	committed := []string{`0@0 null "committed 1"`, `0@6 null "committed 2"`}
	expect(t, "transactions", s.transactions(t, "shop", "till", "unfinished"), "shop CompleteAbort", "till CompleteCommit", "unfinished Ongoing")
	expect(t, "payments", s.records(t, "payments"), committed...)

	// The next producer with that id aborts the open transaction, and consumers then get what was behind it.
	_, _, err := s.client(t, kgo.TransactionalID("unfinished")).ProducerID(t.Context())
	must(t, err)
	testkit.Eventually(t, "the open transaction to end", func() bool { return len(s.records(t, "payments")) > len(committed) })
	expect(t, "payments after the abort", s.records(t, "payments"), append(committed, `0@9 null "behind the open one"`)...)
}

func checkGroups(t *testing.T, s *server) {
	expect(t, "offsets of billing", s.offsets(t, "billing"), `orders-0@4 "a note"`)
	expect(t, "offsets of classic", s.offsets(t, "classic"), `orders-0@2 ""`, `orders-1@2 ""`)
	expect(t, "offsets of modern", s.offsets(t, "modern"), `orders-0@2 ""`, `orders-1@2 ""`)
	expect(t, "members of classic", s.classicMembers(t, "classic"), "Stable classic-app orders [0 1]")
	expect(t, "members of modern", s.consumerMembers(t, "modern"), "Stable modern-app orders [0 1]")

	// The share group gets the released record again, and none of the others. A new record shows that no more will come.
	must(t, s.client(t).ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Value: []byte("new")}).FirstErr())
	var delivered []string
	for _, r := range poll(t, s.client(t, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs")), 2) {
		delivered = append(delivered, string(r.Value))
		if r.Offset == 2 && r.DeliveryCount() < 2 {
			t.Error("the earlier delivery of the released record is not counted")
		}
	}
	expect(t, "jobs", delivered, "released", "new")
}

// checkRestoreFromBucket makes a new cluster of the bucket alone.
func checkRestoreFromBucket(t *testing.T, f files) {
	must(t, os.RemoveAll(f.path("disk")))
	run(t, nil, append([]string{"cluster", "restore", "--take-over", "--execute"}, f.commandLine()...)...)
	s := f.start(t)
	expect(t, "history", s.records(t, "history"), history...)
	expect(t, "customers", s.records(t, "customers"), customers...)
	expect(t, "offsets", s.offsets(t, "historian"), `history-0@2 ""`)
	if got := s.schemas(t); !slices.Contains(got, "customers-value 1 "+customerSchema) {
		t.Errorf("schemas: %q", got)
	}
	checkMetadata(t, s)
	if f.has("cluster.key") { // a bucket without a key has no users
		checkLogins(t, s)
	}
}

// restoreBackup restores a backup in a new cluster, and checks what every version has.
func restoreBackup(t *testing.T, dir string, flags ...string) *server {
	key := filepath.Join(t.TempDir(), "cluster.key")
	run(t, nil, "key", "create", key)
	b := brokertest.Start(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"barnabas.http.listeners=HTTP://127.0.0.1:0", "barnabas.encryption.key.file="+key, "offsets.topic.num.partitions=1",
		"barnabas.remote.storage.url=file://"+filepath.ToSlash(t.TempDir()))
	s := &server{address: b.Address(), registry: "http://" + b.Address("HTTP")}
	s.run(t, append([]string{"restore", dir, "--acls", "--execute"}, flags...)...)
	expect(t, "orders", s.records(t, "orders"), orders...)
	expect(t, "customers", s.records(t, "customers"), customers...)
	checkMetadata(t, s)
	return s
}
