package nodecmd

import (
	"regexp"
	"testing"
	"time"
)

func TestListOfGroupsMarksThoseWithANotice(t *testing.T) {
	t.Parallel()
	n := startWithOrders(t, 0, "group.initial.rebalance.delay.ms=0", "barnabas.console.listener=HTTP://127.0.0.1:0")
	c := n.readOneOrder("crasher")
	n.pass(290 * time.Second)
	c.LeaveGroup()
	n.pass(time.Minute)
	n.command(0, "group reset-offsets healthy --topic orders --to-latest --execute")
	page := n.consolePage("/groups")
	marked := regexp.MustCompile(`>(\w+)</a> <span class="chip warn" title="[^"]+">notice<`).FindAllStringSubmatch(page, -1)
	if len(marked) != 1 || marked[0][1] != "crasher" {
		t.Errorf("the page is\n%s", page)
	}
}
