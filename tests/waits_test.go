package tests

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// Handlers once waited in six ways, which disagreed about quotas, sessions, memory and disconnects. Now they call Request.Wait or
// Request.Park; see docs/internals/handlers.md. This test keeps the other ways out. A handler that blocks needs a context, so it also
// finds a handler that takes the request's context, and not that of a wait.
func TestHandlersWaitOnlyByWaitAndPark(t *testing.T) {
	formerCalls := []string{"Await", "Hold", "BeginWait", "DetachMemory", "Waited", "BeginHold", "OnClose", "Timers"}
	permitted := map[string]string{
		"BeginHold: c.Reading.BeginHold":       "package network calls it for both waits",
		"replyWhenConfirmed: r.Context":        "it parks the request",
		"confirmPositions: f.r.Context":        "the proof outlasts the request, and fetch.park waits for it",
		"HandleEndTxn: r.Context":              "the coordinator does not block",
		"initTransactionalProducer: r.Context": "the coordinator does not block",
		"handleAdmin: r.Context":               "the methods wait by methodCaller.Wait",
		"incidentEntries: r.Context":           "the list is in memory",
	}
	handlers := []string{"broker", "broker/admin", "broker/fetch", "broker/group", "broker/produce", "broker/request", "broker/share", "broker/txn"}
	for _, s := range sources(t) {
		if s.isTest() || !slices.Contains(handlers, s.pkg()) {
			continue
		}
		for _, d := range s.file.Decls {
			f, isFunction := d.(*ast.FuncDecl)
			if !isFunction {
				continue
			}
			ast.Inspect(f, func(n ast.Node) bool {
				e, isSelector := n.(*ast.SelectorExpr)
				if !isSelector {
					return true
				}
				// Package backlog has a function Await for its own rounds of requests.
				text, of := types.ExprString(e), types.ExprString(e.X)
				isFormer := slices.Contains(formerCalls, e.Sel.Name) && of != "backlog"
				isContext := text == "r.Context" || strings.HasSuffix(text, ".r.Context")
				if (isFormer || isContext) && permitted[f.Name.Name+": "+text] == "" {
					t.Errorf("%s: %s uses %s; let the request wait by Wait or Park", positions.Position(e.Pos()), f.Name, text)
				}
				return true
			})
		}
	}
}
