package health

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
)

func TestShortageOfProducerMemoryIsAnIncident(t *testing.T) {
	now := time.Now()
	past := now.Add(-time.Hour)
	for want, usage := range map[string]log.ProducerUsage{
		"":                               {Count: 80, Waited: past, Forgot: past, ForgotActive: past},
		"nearly used up":                 {Count: 81},
		"15 minutes can be stored twice": {Forgot: now},
		"any retry can be stored twice":  {Forgot: now, ForgotActive: now},
		"User:ann":                       {Waited: now, WaitingPrincipal: limit.Principal{Type: "User", Name: "ann"}},
	} {
		usage.Now, usage.ForgetFrom = now, 100
		found := New(Sources{Producers: func() log.ProducerUsage { return usage }}).checkProducers()
		if (len(found) == 0) != (want == "") || (want != "" && !strings.Contains(found[0].Text(), want)) {
			t.Errorf("want %q: %+v", want, found)
		}
	}
}
