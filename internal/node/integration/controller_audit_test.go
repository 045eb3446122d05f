package integration

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
)

// eventsAtController returns the complete events of the controller listener in an audit file.
func eventsAtController(t *testing.T, path string) (events []audit.Event) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b) {
		var e audit.Event
		if json.Unmarshal(line, &e) == nil && e.Listener == "CONTROLLER" {
			events = append(events, e)
		}
	}
	return events
}

func TestControllerListenerAuditsLoginsAndDenials(t *testing.T) {
	for _, roles := range []string{"controller", "broker,controller"} {
		// The name becomes part of log.dirs, where a comma would begin a second directory.
		t.Run(strings.ReplaceAll(roles, ",", " and "), func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "audit.log")
			c := newControllers(t, 1, "barnabas.audit.log.file="+path, "process.roles="+roles)
			if roles != "controller" {
				c.more = append(c.more, "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://"+c.addresses[0],
					"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT")
			}
			s, stop := c.start(t, 0)
			const flood = 30
			began := time.Now()
			for range flood {
				c.denies(t, 0, "alice")
			}
			// One event in ten seconds for each of two reasons: the node may not have had its ACLs at first.
			most := 2 * (1 + int(time.Since(began)/(10*time.Second)))
			if _, err := c.connect(t, 0, "stranger"); err == nil {
				t.Fatal("an unknown user is let in")
			}
			createACL(t, s, mayActForCluster("User:helper"))
			helper := c.eventuallyConnects(t, 0, "helper")
			if _, err := s.Store().DeleteACLs(t.Context(), []acl.Filter{{ResourceType: 1, PatternType: 1, Operation: 1, Permission: 1}}); err != nil {
				t.Fatal(err)
			}
			wantClosed(t, helper)
			stop()

			events := eventsAtController(t, path)
			denials, logins := map[string]int{}, map[string]int{}
			for _, e := range events {
				if e.Peer != "127.0.0.1" || e.Node != 1 || (e.Reason == "" && e.Outcome != audit.Succeeded) {
					t.Errorf("incomplete event %+v", e)
				}
				if e.Kind == audit.Authentication && e.Outcome == audit.Succeeded && e.Mechanism == "PLAIN" {
					logins[e.Principal]++
				}
				if e.Kind == audit.Authorization && e.Outcome == audit.Denied && e.Operation == acl.ClusterAction.Name() {
					denials[e.Principal]++
				}
			}
			if n := denials["User:alice"]; n == 0 || n > most+2 || denials["User:helper"] == 0 || len(denials) != 2 {
				t.Errorf("denials by principal: %v", denials)
			}
			if logins["User:alice"] < flood || logins["User:helper"] == 0 || logins["User:stranger"] != 0 {
				t.Errorf("logins by principal: %v", logins)
			}
			if !slices.ContainsFunc(events, func(e audit.Event) bool {
				return e.Kind == audit.Authentication && e.Outcome == audit.Failed && e.Mechanism == "PLAIN"
			}) {
				t.Errorf("no failed login in %+v", events)
			}
		})
	}
}

func TestControllerServesWithoutItsAuditFile(t *testing.T) {
	c := newControllers(t, 1, "barnabas.audit.log.file="+filepath.Join(t.TempDir(), "missing", "audit.log"), "barnabas.audit.fail.closed=true")
	c.start(t, 0)
	c.denies(t, 0, "alice")
	c.eventuallyConnects(t, 0, "node")
}

func TestControllerChainsItsAuditFile(t *testing.T) {
	dir := t.TempDir()
	path, keyFile := filepath.Join(dir, "audit.log"), filepath.Join(dir, "audit.key")
	key, err := keys.CreateFile(keyFile)
	if err != nil {
		t.Fatal(err)
	}
	c := newControllers(t, 1, "barnabas.audit.log.file="+path, "barnabas.audit.key.file="+keyFile)
	s, stop := c.start(t, 0)
	noted := func() string { return s.Store().Image().Config(metadata.BrokerResource, "")[metadata.AuditHeadKey(1)] }
	testkit.Eventually(t, "the head of the audit log in the metadata", func() bool { return noted() != "" })
	c.denies(t, 0, "alice")
	stop()
	head, err := audit.ParseHead(noted())
	if err != nil {
		t.Fatal(err)
	}
	if report, err := audit.Verify(t.Context(), path, keys.Ring{key}, 1, head); err != nil || report.FaultCount > 0 || head.Last == 0 || report.Last != head.Last {
		t.Errorf("head %v: %+v, %v", head, report, err)
	}
}
