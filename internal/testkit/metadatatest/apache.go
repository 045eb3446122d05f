package metadatatest

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RunUnderApache runs the suite on a store whose controller is Apache Kafka 4.4, with the exceptions of [apacheExceptions]. The
// controller must have the default number of partitions of [Options], an authorizer, no eligible leader replicas, and sessions
// that do not expire during a test.
func RunUnderApache(t *testing.T, open Open) { run(t, open, metadata.StoreApache) }

// exception is a check that Apache Kafka's controllers do not pass. If they reject a command in another way, code and text are
// checked instead of what the suite has. Otherwise the check is left out.
type exception struct {
	why  string
	code protocol.ErrorCode
	text string
}

// apacheExceptions are named by their test, or by their test and a check in it. An exception that is not used fails its test.
//
// One difference is in all tests: a new registration is fenced until its first heartbeat, so env.broker sends one.
var apacheExceptions = map[string]exception{
	"CreateTopics leaves out drained brokers": {why: "the controllers do not know barnabas.drained.brokers"},
	"delegation tokens": {why: "the controllers choose ids and times, " +
		"so the broker forwards the client's request; tests/compat/kraft checks that"},

	// Checks that are left out.
	"brokers register, unfence, fence and go: a restart": {why: "the controllers reject an id until its session has expired; " +
		"tests/compat/kraft restarts a real broker"},
	"reassignment: a new target without a cancellation": {why: "the controllers keep the replicas of the earlier target"},
	"ACLs: invalid entries beside valid ones":           {why: "the controllers fail the whole request; the broker's handlers check the entries first"},
	"CreateTopics: too many":                            {why: "the limit is that of our controller"},
	"CreatePartitions: too many":                        {why: "the limit is that of our controller"},

	// Commands that are rejected in another way.
	"brokers register, unfence, fence and go: another cluster":               {"the store rejects it without a message", protocol.ErrInconsistentClusterID, ""},
	"brokers register, unfence, fence and go: a directory of another broker": {"the response has no message", protocol.ErrInvalidRegistration, ""},
	"ElectLeaders: unknown type": {"the response has no message for the whole request",
		protocol.ErrInvalidRequest, ""},
	"IncrementalAlterConfigs: operation": {"another code, which the broker's handler gives with every store",
		protocol.ErrUnknownServerError, ""},
	"IncrementalAlterConfigs: code of the schema": {"the controllers check topic settings by their own table",
		protocol.ErrInvalidConfig, "Unknown topic config name"},
	"IncrementalAlterConfigs: ConfigResource(type=UNKNOWN, name='x')": {"another code; the broker's handler rejects it first",
		protocol.ErrUnsupportedVersion, "Unknown resource type 77"},
	"AlterClientQuotas: key twice": {"another message", protocol.ErrInvalidRequest, "Ignoring duplicate entity"},
	"features: too far": {"the message has the id of the controller, which is not the broker's",
		protocol.ErrInvalidUpdateVersion, "only supports versions 0-2"},
}

// exception returns the exception for a check, or for the whole test if what is empty. It logs that the exception was used.
func (e *env) exception(what string) (exception, bool) {
	name := strings.TrimSuffix(e.name+": "+what, ": ")
	x, ok := apacheExceptions[name]
	if !ok || e.kind != metadata.StoreApache {
		return exception{}, false
	}
	e.t.Logf("exception %q: %s", name, x.why)
	e.used.Store(name, true)
	return x, true
}

// applies reports whether a check is to be made on this store.
func (e *env) applies(what string) bool {
	_, excepted := e.exception(what)
	return !excepted
}

func (e *env) checkExceptionsWereUsed() {
	for name := range apacheExceptions {
		if _, used := e.used.Load(name); e.kind == metadata.StoreApache && !used && strings.HasPrefix(name, e.name+": ") {
			e.t.Errorf("the exception %q is of no check", name)
		}
	}
}
