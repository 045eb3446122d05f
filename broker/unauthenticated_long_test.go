//go:build long

package broker_test

import (
	"testing"
	"time"
)

// Each run has new seeds. To repeat a failure, pass its seed to TestNoRequestIsServedBeforeAuthentication.
func TestNoRequestIsServedBeforeAuthenticationLong(t *testing.T) {
	checkUnauthenticatedClients(t, uint64(time.Now().Unix()), 20_000)
}
