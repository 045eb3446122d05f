package console_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestTieredTopicShowsRemoteSize(t *testing.T) {
	b := brokertest.Start(t, secured("barnabas.remote.storage.url=file://"+t.TempDir())...)
	run(t, b, "barnabas topic create old -c remote.storage.enable=true")
	logIn(t, b, "alice", "secret").until("/topics/old", "Local size", "In the object store", "Newest checkpoint")
}
