package lifecycle

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestWaitForThePreviousSessionIsNoWarningAtFirst(t *testing.T) {
	for waited, want := range map[time.Duration]string{9 * time.Second: "level=INFO", time.Minute: "level=WARN"} {
		var out strings.Builder
		logRegistrationWait(slog.New(slog.NewTextHandler(&out, nil)), protocol.ErrDuplicateBrokerRegistration, waited)
		if !strings.Contains(out.String(), want) {
			t.Errorf("after %v: %s", waited, out.String())
		}
	}
}
