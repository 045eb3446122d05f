//go:build long

package overload

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

const (
	partitions = 100
	password   = "a-secret"
)

var duration = flag.Duration("duration", 10*time.Minute, "how long endless-groups goes on")

// createGroupsWithoutEnd lets one user create groups, offsets, members and transactional ids, in 400 MB. Halfway through, the broker
// is killed and started again.
//
// It fails if another user's consumer falls below nine tenths of its rate, if that user cannot join a new group and commit in it, if
// the first user is never rejected, or if no incident names that user.
func createGroupsWithoutEnd(t *testing.T) {
	limit := newContainer(t, 400e6)
	const logins = `org.apache.kafka.common.security.plain.PlainLoginModule required user_mallory="%s" user_alice="%[1]s";`
	options := peers.BrokerOptions{Dir: workdir.New(t), Program: *program, SASLPort: peers.AnyPort, Config: map[string]string{
		"listener.name.sasl_plaintext.plain.sasl.jaas.config": fmt.Sprintf(logins, password),
		"barnabas.admin.listener":                             "",
	}}
	limit.confine(&options)
	broker, err := peers.CacheFor(t).StartBroker(peers.Barnabas, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })
	address := fmt.Sprintf("127.0.0.1:%d", broker.Options.SASLPort)
	ctx := t.Context()
	other, err := startBystander(ctx, address)
	if err != nil {
		t.Fatal(err)
	}
	alone, err := other.measureRate(ctx, 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the other user's consumer alone: %.0f records/s", alone)
	phase := func(t *testing.T) { testPhase(t, broker, limit, other, alone, *duration/2) }
	if !t.Run("before the restart", phase) {
		return
	}
	broker.Kill()
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Run("after the restart", phase)
}

// testPhase lets the user go on for some time, and checks what that did to the broker and to the other user.
func testPhase(t *testing.T, broker *peers.Broker, limit *container, other *bystander, alone float64, d time.Duration) {
	name := path.Base(t.Name()) // makes the groups of each phase new ones
	ctx, cancel := context.WithCancel(limit.guard(t, broker.Process))
	defer cancel()
	if err := other.awaitRecords(ctx); err != nil {
		t.Fatal(err)
	}
	attack := startAttack(ctx, other.address, name)
	rate, err := other.measureRate(ctx, d)
	if err == nil {
		err = other.joinAndCommit(ctx, "alice "+name)
	}
	if ended := context.Cause(ctx); ended != nil {
		err = ended
	}
	cancel()
	report, rejections := attack.wait()
	t.Logf("the other user's consumer: %.0f records/s\n%s", rate, report)
	logged, _ := os.ReadFile(filepath.Join(broker.Options.Dir, "broker.log"))
	switch {
	case err != nil:
		t.Fatal(err)
	case rate < alone*0.9:
		t.Error("the other user's consumer has lost its rate")
	case rejections == 0:
		t.Error("the user was never rejected")
	case !bytes.Contains(logged, []byte("User:mallory")) || !bytes.Contains(logged, []byte("used up its share")):
		t.Error("no incident names the user")
	}
}
