// Package mutation is added to the tree by an overlay of tests/security/mutation, which wraps each permission check in a call of it.
//
// A check has a key, which consists of its number and its variant. A call of a function that contains checks has a key too,
// which consists of its position and the function's name. The variable MUTATIONS has the keys that allow everything, one in
// each line. The file that MUTATION_TRACE names gets the line "passed KEY" for each check that has been reached, and "denied KEY"
// if a mutation would have changed a result.
package mutation

import (
	"os"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
)

var (
	selected  = strings.Split(os.Getenv("MUTATIONS"), "\n")
	tracePath = os.Getenv("MUTATION_TRACE")
	traced    sync.Map
)

func init() {
	if !testing.Testing() {
		panic("permission checks can be switched off in this program, so it runs only as a test")
	}
}

// Allows wraps a check whose result is true if it allows.
func Allows(number int, variant string, isAllowed bool) bool {
	return isMutated(number, variant, !isAllowed) || isAllowed
}

// Denies wraps a check whose result is true if it denies.
func Denies(number int, variant string, isDenied bool) bool {
	return !Allows(number, variant, !isDenied)
}

// Decision wraps a check that returns a decision.
func Decision(number int, variant string, d acl.Decision) acl.Decision {
	if isMutated(number, variant, d.Denied()) {
		return acl.Decision{Allowed: true, Reason: acl.SuperUser}
	}
	return d
}

// Reason wraps a check that looks at the reason of a decision, to find out whether the principal is a super user.
func Reason(number int, variant string, d acl.Decision) acl.Decision {
	if isMutated(number, variant, d.Reason != acl.SuperUser && d.Reason != acl.NoAuthorizer) {
		return acl.Decision{Allowed: true, Reason: acl.SuperUser}
	}
	return d
}

// NameOf returns the name of a *network.API, which unit tests leave nil. Package network imports this one, so it cannot be named here.
func NameOf(api any) string {
	v := reflect.ValueOf(api)
	if v.IsNil() {
		return ""
	}
	return v.Elem().FieldByName("Name").String()
}

func isMutated(number int, variant string, isDenied bool) bool {
	if !isDenied && tracePath == "" {
		return false
	}
	keys := []string{strconv.Itoa(number) + " " + variant}
	if !isDenied {
		trace("passed " + keys[0])
		return false
	}
	keys = append(keys, callKeys()...)
	for _, key := range keys {
		trace("denied " + key)
	}
	return slices.ContainsFunc(keys, func(key string) bool { return slices.Contains(selected, key) })
}

// callKeys returns the keys of the calls on this goroutine's stack.
func callKeys() (keys []string) {
	var counters [64]uintptr
	frames := runtime.CallersFrames(counters[:runtime.Callers(2, counters[:])])
	callee := ""
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		file := frame.File[strings.LastIndex(frame.File, "/")+1:]
		keys = append(keys, file+":"+strconv.Itoa(frame.Line)+" "+callee)
		callee = strings.TrimSuffix(frame.Function, "[...]")
		callee = callee[strings.LastIndex(callee, ".")+1:]
	}
	return keys
}

func trace(line string) {
	if tracePath == "" {
		return
	}
	if _, isKnown := traced.LoadOrStore(line, true); isKnown {
		return
	}
	file, err := os.OpenFile(tracePath, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		panic(err)
	}
	defer file.Close()
	if _, err := file.WriteString(line + "\n"); err != nil {
		panic(err)
	}
}
