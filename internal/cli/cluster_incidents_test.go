package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

func TestApplicationHasALineThatFitsAndAWholeStep(t *testing.T) {
	now, long := time.Date(2026, 3, 2, 9, 30, 0, 0, time.UTC), strings.Repeat("x", 200)
	for _, c := range []struct{ group, summary, advice, want string }{
		{"mailer", "is stuck", "fix it", "  group mailer is stuck (since 09:30 UTC, last seen now)\n    fix it\n"},
		{"mailer", "is stuck in orders-0", "`a b`", "  group mailer is stuck in orders-0 (09:30 UTC to now)\n    run: a b\n"},
		{long, "is stuck", long, "  group " + long[:21] + "... is stuck (09:30 UTC to now)\n    " + long + "\n"},
		{"mailer", "is stuck", "`a` shows it; raise b", "  group mailer is stuck (since 09:30 UTC, last seen now)\n    `a` shows it; raise b\n"},
		{"請求" + long, long, "`" + long + "`", `  group "請求x... ` + long[:20] + "... (09:30 UTC to now)\n    run: " + long + "\n"},
	} {
		applications, _ := incident.ByApplication([]incident.Incident{{Kind: incident.KindStuck, Subject: incident.Subject{Group: c.group},
			Summary: c.summary, Advice: c.advice, Since: now, LastSeen: now}})
		var out strings.Builder
		writeApplications(&out, applications, now, 60)
		if !strings.HasSuffix(out.String(), "advice\n"+c.want) {
			t.Errorf("got %s, want\n%s", &out, c.want)
		}
	}
}
