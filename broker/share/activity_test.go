package share

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestActivitiesAreBounded(t *testing.T) {
	var table activityTable
	now := time.Now()
	giveUp := func(group string) {
		table.update(activityKey{group, "jobs"}, now, func(a *activity) { a.addGivenUp(GivenUp{Group: group, Topic: "jobs"}) })
	}
	giveUp(strings.Repeat("g", maxGroupLabelBytes+1))
	if table.entries[activityKey{}] == nil {
		t.Fatal("a long group id is a label")
	}
	for i := range 3 * maxActivities {
		giveUp(strconv.Itoa(i))
	}
	total := int64(0)
	for _, a := range table.all(now) {
		total += a.exhausted
		if a.givenUp.Count != 1 {
			t.Errorf("the count includes other groups: %+v", a.givenUp)
		}
	}
	if len(table.entries) != maxActivities || total != 3*maxActivities+1 {
		t.Errorf("%d entries count %d records", len(table.entries), total)
	}
	now = now.Add(keepActivity)
	giveUp("new")
	if all := table.all(now); len(all) != 1 || all[0].group != "new" {
		t.Errorf("%d entries after a day", len(all))
	}
}
