package docs_test

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// auditedBrokerPrologue defines the function restart, which starts a broker with server.properties.
const auditedBrokerPrologue = `
export BARNABAS_BOOTSTRAP=localhost:9092
printf '%s\n' listeners=PLAINTEXT://$BARNABAS_BOOTSTRAP log.dirs=data barnabas.admin.listener= super.users=User:ANONYMOUS \
  authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer > server.properties
restart() {
  if [ -n "${broker-}" ]; then kill $broker; wait $broker; fi
  barnabas start server.properties >> broker.log 2>&1 &
  broker=$!
  until barnabas topic list > list.log 2>&1; do kill -0 $broker; sleep 0.1; done
}
`

// runAuditorsGuide runs a script after auditedBrokerPrologue. The directories of a server become the working directory.
func runAuditorsGuide(t *testing.T, w walk.Walk) {
	t.Helper()
	needFullRun(t)
	w.Script = auditedBrokerPrologue + strings.NewReplacer("/etc/barnabas/", "", "/var/lib/barnabas/", "").Replace(w.Script)
	runOnFreePorts(t, w)
}

func TestAuditGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	w := parse(t, "audit.md", "")
	// Clients do not log in here, so the file is named. A stop writes all entries, and the head.
	w.Script = "echo barnabas.audit.log.file=barnabas-audit.jsonl >> server.properties\nrestart\nbarnabas topic create payments\n" + strings.NewReplacer(
		"barnabas audit search --topic payments --since -7d --summary",
		"barnabas produce payments one\nbarnabas audit search --topic payments --since -7d --summary 2>&1 || [ $? = 4 ]",
		"barnabas audit verify", "echo barnabas.audit.key.file=audit.key >> server.properties\nrestart\nrestart\nbarnabas audit verify").Replace(w.Script)
	w.Want = []string{"User:ANONYMOUS  Write", "it was not audited", "create ACL: ALLOW User:auditor READ", "of node 1 are intact", "the head is at entry"}
	runAuditorsGuide(t, w)
}

func TestSecurityReportGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	w := parse(t, "security-report.md", "")
	w.Script = "restart\nwith_findings() { \"$@\" || [ $? = 4 ]; }\n" +
		strings.ReplaceAll(w.Script, "barnabas security report", "with_findings barnabas security report") + "grep -c User:auditor report.html\n"
	runAuditorsGuide(t, w)
}
