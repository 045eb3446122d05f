//go:build long

package tiering

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	storeKey    = "barnabas.remote.storage."
	storePrefix = "production"
	compacted   = "state"
)

// server is an S3 server, and what it can do.
type server struct {
	kind        peers.ObjectStoreKind
	hasVersions bool   // and object lock
	sse, class  string // that it takes, or ""
	// ignoresAES256 says that it takes a write with that encryption, and does not confirm it.
	ignoresAES256 bool
	// hasShortLists says that, with versioning, the list of a folder ends after 1,002 names, deleted ones included.
	hasShortLists bool
}

func TestServers(t *testing.T) {
	for _, s := range []server{
		{kind: peers.Garage, ignoresAES256: true},
		{kind: peers.SeaweedFS, hasVersions: true, sse: "AES256", class: "STANDARD_IA", hasShortLists: true},
		{kind: peers.Ceph, hasVersions: true, sse: "aws:kms", class: "STANDARD_IA", ignoresAES256: true},
		{kind: peers.MinIO, hasVersions: true, sse: "aws:kms", class: "REDUCED_REDUNDANCY"},
	} {
		t.Run(string(s.kind), func(t *testing.T) {
			store := peers.StartObjectStore(t, s.kind)
			if s.hasVersions {
				check(t, store.KeepVersions())
			}
			t.Run("restore", func(t *testing.T) { testFromFirstCopyToRestore(t, s, store) })
			t.Run("doctor", func(t *testing.T) { testDoctor(t, s, store) })
		})
	}
}

// settings returns the settings of a broker that uses all that the server can do.
func (s server) settings(store *peers.ObjectStore) map[string]string {
	settings := store.Settings(storePrefix)
	settings["barnabas.admin.listener"] = ""
	if s.sse != "" {
		settings[storeKey+"sse"], settings[storeKey+"class"] = s.sse, s.class
	}
	if s.sse == "aws:kms" {
		settings[storeKey+"sse.kms.key.id"] = peers.KMSKeyID
	}
	return settings
}

// runBarnabas returns the output of a command, and its exit code.
func runBarnabas(t *testing.T, program string, args ...string) (string, int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func testDoctor(t *testing.T, s server, store *peers.ObjectStore) {
	program, err := peers.CacheFor(t).Barnabas()
	check(t, err)
	ports, release, err := peers.HoldPorts(1)
	check(t, err)
	defer release()
	// wantReport wants the exit code, and the only finding about the bucket's policies.
	wantReport := func(bucket *peers.ObjectStore, wantCode int, finding string, settings ...string) {
		t.Helper()
		args := []string{"doctor", "--override", "log.dirs=" + t.TempDir(),
			"--override", fmt.Sprint("listeners=PLAINTEXT://127.0.0.1:", ports[0])}
		for key, value := range s.settings(bucket) {
			args = append(args, "--override", key+"="+value)
		}
		for _, setting := range settings {
			args = append(args, "--override", setting)
		}
		out, code := runBarnabas(t, program, args...)
		out = strings.Join(strings.Fields(out), " ")
		if code != wantCode || !strings.Contains(out, "lists and deletes") {
			t.Errorf("exit code %d, want %d: %s", code, wantCode, out)
		}
		for _, text := range []string{"lifecycle rule", "object lock", "confirm the encryption"} {
			if strings.Contains(out, text) != (text == finding) {
				t.Errorf("want the finding %q: %s", finding, out)
			}
		}
	}
	const expiration = "<Expiration><Days>30</Days></Expiration>"
	wantReport(store, 0, "")
	aes256 := []string{storeKey + "sse=AES256", storeKey + "sse.kms.key.id="}
	if s.ignoresAES256 {
		wantReport(store, 1, "confirm the encryption", aes256...)
	} else {
		wantReport(store, 0, "", aes256...)
	}
	for _, prefix := range []string{"staging/", storePrefix + "-2/"} {
		check(t, store.SetLifecycleRule(prefix, expiration))
		wantReport(store, 0, "")
	}
	for _, prefix := range []string{"", storePrefix + "/", storePrefix + "/v1/owner/"} {
		check(t, store.SetLifecycleRule(prefix, expiration))
		wantReport(store, 1, "lifecycle rule")
	}
	if !s.hasVersions {
		return
	}
	const ofOldVersions = "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
	check(t, store.SetLifecycleRule(storePrefix+"/", ofOldVersions))
	wantReport(store, 0, "")
	locked, err := store.NewBucket("X-Amz-Bucket-Object-Lock-Enabled", "true")
	check(t, err)
	wantReport(locked, 0, "object lock")
	const lockForADay = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>" +
		"<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
	_, err = locked.Send(http.MethodPut, "?object-lock", lockForADay)
	check(t, err)
	wantReport(locked, 0, "object lock")
}

// fixture is one broker with a tiered and a compacted topic, of one partition each.
type fixture struct {
	partition
	t       *testing.T
	broker  *cluster.Node
	program string
	objects objectstore.Store
	counts  map[string]int // of the records, by topic
}

func testFromFirstCopyToRestore(t *testing.T, s server, store *peers.ObjectStore) {
	c := startCluster(t, s, store)
	admin := kadm.NewClient(c.client(t))
	_, err := admin.CreateTopic(c.ctx, 1, 1, map[string]*string{"local.retention.bytes": new("0")}, topic)
	check(t, err)
	_, err = admin.CreateTopic(c.ctx, 1, 1, map[string]*string{"cleanup.policy": new("compact")}, compacted)
	check(t, err)

	// Objects of the full size are read back after their files have gone.
	c.produce(topic, 400)
	c.offload()
	c.wantRecords(topic)
	folder := path.Dir(c.list("v1/data/")[0]) + "/"
	c.produce(compacted, 10)
	testkit.Eventually(c.t, "the backup of the compacted topic", func() bool {
		return len(c.list("v1/data/")) > len(c.list(folder))
	}, slowly...)

	c.mergeAndSweep(folder)
	c.wantRecords(topic)
	c.awaitStatus("")

	for _, key := range slices.Concat(c.list("v1/owner/"), c.list("v1/state/")[:1], c.list(folder)[:1]) {
		header, err := store.Send(http.MethodHead, "/"+storePrefix+"/"+key, "")
		check(t, err)
		if header.Get("X-Amz-Server-Side-Encryption") != s.sse || header.Get("X-Amz-Storage-Class") != s.class {
			t.Errorf("%s has %v", key, header)
		}
	}

	// A bucket with versioning has the deleted names of some days: before the partition's objects, and after the checkpoints.
	if s.hasVersions {
		c.addDeletedNames(folder + "0-")
		c.addDeletedNames("v1/state/f-")
	}
	if s.hasShortLists {
		c.produce(topic, 12)
		c.offload()
		c.awaitStatus("its lists may end early")
	} else {
		c.mergeAndSweep(folder)
		c.awaitStatus("")
	}

	c.awaitCheckpoint()
	c.broker.Kill()
	check(t, os.RemoveAll(c.broker.DataDir))
	file := filepath.Join(c.broker.Options.Dir, "server.properties")
	if out, code := runBarnabas(t, c.program, "cluster", "restore", file, "--take-over", "--execute"); code != 0 {
		t.Fatal(out)
	}
	check(t, c.broker.Start())
	c.wantRecords(compacted)
	c.produce(topic, 20)
	c.offload()
	c.wantRecords(topic)
}

func startCluster(t *testing.T, s server, store *peers.ObjectStore) *fixture {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	c := &fixture{t: t, counts: map[string]int{}}
	c.ctx = ctx
	c.cache = peers.CacheFor(t)
	program, err := c.cache.Barnabas()
	check(t, err)
	c.program = program
	keyFile := filepath.Join(t.TempDir(), "key")
	_, err = keys.CreateFile(keyFile)
	check(t, err)
	config := s.settings(store)
	maps.Copy(config, map[string]string{
		"barnabas.encryption.key.file":        keyFile,
		"remote.log.manager.task.interval.ms": "200",
		"log.retention.check.interval.ms":     "200",
		storeKey + "new.topics":               "true",
		storeKey + "copy.interval.ms":         "200",
		storeKey + "snapshot.interval.ms":     "200",
		storeKey + "checkpoint.interval.ms":   "500",
		storeKey + "verify.delay.ms":          "200",
		storeKey + "check.interval.ms":        "2000",
		storeKey + "delete.delay.ms":          "5000",
	})
	c.broker = cluster.Start(t, cluster.Options{Brokers: 1, Standalone: true, Config: config, Program: c.program}).Nodes()[0]
	c.addr = c.broker.Addr
	t.Cleanup(func() {
		if t.Failed() {
			status, err := exec.Command(c.program, "cluster", "status", "-b", c.addr).CombinedOutput()
			t.Logf("cluster status (error: %v):\n%s", err, status)
		}
	})
	c.objects, err = objectstore.Open(objectstore.Options{URL: store.URL(storePrefix), Endpoint: store.Endpoint,
		Region: store.Region, CAFile: store.CAFile, CredentialsFile: store.CredentialsFile}, s3store.Open)
	check(t, err)
	return c
}

// valueAt returns the 64 KiB of the record at an offset.
func valueAt(offset int) []byte {
	sum := sha256.Sum256(fmt.Append(nil, offset))
	return bytes.Repeat(sum[:], 2048)
}

func (c *fixture) produce(topic string, count int) {
	var records []*kgo.Record
	for offset := c.counts[topic]; len(records) < count; offset++ {
		records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, offset), Value: valueAt(offset)})
	}
	check(c.t, c.client(c.t).ProduceSync(c.ctx, records...).FirstErr())
	c.counts[topic] += count
}

func (c *fixture) wantRecords(topic string) {
	c.t.Helper()
	client := c.client(c.t, kgo.ConsumeTopics(topic))
	defer client.PurgeTopicsFromConsuming(topic)
	for next := 0; next < c.counts[topic]; {
		fetches := client.PollFetches(c.ctx)
		check(c.t, fetches.Err())
		for _, r := range fetches.Records() {
			if r.Offset != int64(next) || !bytes.Equal(r.Value, valueAt(next)) {
				c.t.Fatalf("%s: got the offset %d with %.8x, want %d with %.8x", topic, r.Offset, r.Value, next, valueAt(next))
			}
			next++
		}
	}
}

// slowly are the options of waits that depend on the object store.
var slowly = []testkit.Option{testkit.Within(3 * time.Minute), testkit.Every(200 * time.Millisecond)}

// offload waits until the records of the tiered topic are only in the store.
func (c *fixture) offload() {
	c.t.Helper()
	admin := kadm.NewClient(c.client(c.t))
	testkit.Eventually(c.t, "the deletion of local files", func() bool {
		starts, err := admin.ListLocalLogStartOffsets(c.ctx, topic)
		return err == nil && starts[topic][0].Offset == int64(c.counts[topic])
	}, slowly...)
}

// mergeAndSweep causes small objects in the folder of the tiered topic, and waits until one is merged and deleted.
func (c *fixture) mergeAndSweep(folder string) {
	c.t.Helper()
	var small []string
	for range 12 {
		c.produce(topic, 1)
		c.offload()
		small = append(small, slices.Max(c.list(folder)))
	}
	testkit.Eventually(c.t, "the deletion of merged objects", func() bool {
		return !slices.Contains(c.list(folder), small[2])
	}, slowly...)
}

// addDeletedNames leaves more markers of deleted objects than one page of a list has.
func (c *fixture) addDeletedNames(prefix string) {
	var writers sync.WaitGroup
	for writer := range 16 {
		writers.Go(func() {
			for i := range 64 {
				if err := c.objects.Delete(c.ctx, fmt.Sprintf("%s%02d-%02d", prefix, writer, i)); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
}

// awaitStatus waits for an incident with a text. With "" it waits for a healthy cluster.
func (c *fixture) awaitStatus(incident string) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("the incident %q", incident), func() bool {
		out, code := runBarnabas(c.t, c.program, "cluster", "status", "-b", c.addr)
		if incident == "" {
			return code == 0
		}
		return strings.Contains(strings.Join(strings.Fields(out), " "), incident)
	}, slowly...)
}

// awaitCheckpoint waits for a checkpoint that was begun after the call: the second new one.
func (c *fixture) awaitCheckpoint() {
	c.t.Helper()
	for range 2 {
		newest := c.list("v1/state/")[0]
		testkit.Eventually(c.t, "a checkpoint", func() bool {
			return c.list("v1/state/")[0] != newest
		}, slowly...)
	}
}

func (c *fixture) list(prefix string) (keys []string) {
	c.t.Helper()
	objects, err := objectstore.List(c.ctx, c.objects, prefix)
	check(c.t, err)
	for _, o := range objects {
		keys = append(keys, o.Key)
	}
	return keys
}
