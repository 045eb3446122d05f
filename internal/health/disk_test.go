package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log"
)

func TestNearlyFullDiskIsANotice(t *testing.T) {
	w := New(Sources{NodeID: 2, Dirs: func() []log.DirStatus {
		return []log.DirStatus{
			{Path: "/roomy", Total: 100 << 20, Usable: 16 << 20},
			{Path: "/tight", Total: 100 << 20, Usable: 15 << 20},
			{Path: "/full", Total: 100 << 20, Full: errors.New("an incident of its own")},
			{Path: "/unknown", Total: -1, Usable: -1},
		}
	}})
	notices := w.Notices()
	if len(notices) != 1 || !notices[0].IsNotice() || !strings.HasPrefix(notices[0].Text(), "Broker 2: The disk of /tight is 85 % full") {
		t.Errorf("%+v", notices)
	}
}
