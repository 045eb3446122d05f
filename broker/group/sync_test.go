package group

import (
	"testing"
	"testing/synctest"
)

// The leader of a group loses its connection while its assignment is written, computes another one and sends that too.
// The members must get the assignment that the next coordinator loads.
func TestLeaderSendsTwoAssignments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newMemoryStorage(1)
		c := testCoordinator(t, storage, Config{})
		leader := join(t, c, 3, "g", "").get().MemberID
		storage.hold = true
		syncGroup(t, c, "g", leader, 1, map[string]string{leader: "first"})
		response := syncGroup(t, c, "g", leader, 1, map[string]string{leader: "second"})
		storage.hold = false
		storage.release()
		received := string(response.get().MemberAssignment)
		c.Close()
		c = testCoordinator(t, storage, Config{})
		if known := string(syncGroup(t, c, "g", leader, 1, nil).get().MemberAssignment); known != received {
			t.Errorf("the next coordinator has the assignment %q, the member received %q", known, received)
		}
	})
}
