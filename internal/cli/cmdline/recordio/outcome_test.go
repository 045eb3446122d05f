package recordio

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
)

// A user who takes the timeout for a rejection would run the command again, and write the records twice.
func TestTimeoutBeforeTheFirstAcknowledgementSaysThatRecordsMayBeWritten(t *testing.T) {
	o := &outcome{sent: 2, lastSent: 3}
	if _, err := o.finish(&session.Env{}, "orders", true, nil); !strings.Contains(err.Error(), "2 records up to line 3 may have been written") {
		t.Errorf("the error is: %v", err)
	}
}
