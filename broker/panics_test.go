package broker_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol/fault"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// largeMetadataRequest returns a request that is large enough to need a memory reservation.
func largeMetadataRequest() kmsg.Request {
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(4)
	for i := range 2000 {
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = kmsg.StringPtr(fmt.Sprintf("topic-%d", i))
		req.Topics = append(req.Topics, topic)
	}
	return req
}

func TestAPanicInAnAuthenticationEndsItsConnectionAndNoOther(t *testing.T) {
	if fault.Disabled {
		t.Skip("every panic ends the process")
	}
	b := startLogged(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	other := fixture.DialAddress(t, b.address)
	other.Authenticate("alice", "secret")
	over := b.Broker().PanicInAuthentication()
	for range 5 {
		w := fixture.DialAddress(t, b.address)
		w.Send(fixture.Handshake("PLAIN", 1))
		if _, _, err := w.Receive(); err == nil {
			t.Fatal("the request got a response")
		}
		other.Call(kmsg.NewPtrMetadataRequest())
	}
	testkit.Eventually(t, "the panic to be counted", func() bool {
		ended, _ := b.Broker().Panics()
		cost := b.Broker().Sockets.Unauthenticated()
		return ended == 5 && cost.Connections == 0 && cost.Bytes == 0 && b.Broker().Sockets.Testing().CPUSlots() == 0
	})
	over()
	if resp := fixture.DialAddress(t, b.address).Authenticate("alice", "secret"); resp.ErrorCode != 0 {
		t.Fatalf("a valid login is rejected: %+v", resp)
	}
	if text := b.log.String(); !strings.Contains(text, "internal error (panic)") || strings.Contains(text, "a-secret") {
		t.Error("the log says too little, or too much")
	}
}

// If a contained panic left a lock held, the next goroutine that needs the lock would block forever. So all code that runs
// while a client authenticates, or while its request is decoded, unlocks with defer.
func TestContainedPanicsReleaseLocks(t *testing.T) {
	for _, dir := range []string{"security", "../protocol", "../protocol/*", "../auth", "../auth/*"} {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			set := gotoken.NewFileSet()
			f, err := parser.ParseFile(set, file, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range f.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok && fn.Body != nil && locksWithoutDefer(fn.Body) {
					t.Errorf("%s: %s takes a lock that a panic would not give back", set.Position(fn.Pos()), fn.Name.Name)
				}
			}
		}
	}
}

// locksWithoutDefer reports whether a call of Lock or RLock is not followed by a defer.
func locksWithoutDefer(body ast.Node) (found bool) {
	ast.Inspect(body, func(n ast.Node) bool {
		var list []ast.Stmt
		switch n := n.(type) {
		case *ast.BlockStmt:
			list = n.List
		case *ast.CaseClause:
			list = n.Body
		case *ast.CommClause:
			list = n.Body
		}
		for i, s := range list {
			e, ok := s.(*ast.ExprStmt)
			if !ok {
				continue
			}
			call, ok := e.X.(*ast.CallExpr)
			if !ok {
				continue
			}
			sel, ok := call.Fun.(*ast.SelectorExpr)
			if !ok || (sel.Sel.Name != "Lock" && sel.Sel.Name != "RLock") {
				continue
			}
			if i+1 < len(list) {
				if _, ok := list[i+1].(*ast.DeferStmt); ok {
					continue
				}
			}
			found = true
		}
		return true
	})
	return found
}
