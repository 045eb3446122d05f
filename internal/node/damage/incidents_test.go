package damage

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

func TestFailingDiskGivesFewIncidentsThatEachNameOneTopic(t *testing.T) {
	var repairs []replication.Repair
	for i := range 1000 {
		name := protocol.TopicPartition{Topic: fmt.Sprint("secret", i/10), Partition: int32(i % 10)}
		repairs = append(repairs, replication.Repair{Damage: log.Damage{Partition: name, From: 5, To: 7, File: name.String() + "/0.log"}})
	}
	all := describe(repairs, nil, time.Time{})
	if len(all) != maxTopics+1 {
		t.Fatalf("%d incidents", len(all))
	}
	for _, i := range all[:maxTopics] {
		isRight := strings.HasPrefix(i.Detail, i.Key+"-0 from offset 5 to 6 in "+i.Key+"-0/0.log: the repair is under way; ") &&
			strings.HasSuffix(i.Detail, "; 7 more ranges") && len(i.Names) == 1 && i.Names[0].Name == i.Key
		if !isRight || strings.Contains(i.Headline, "secret") {
			t.Errorf("got %+v", i)
		}
	}
	// Each reader sees the last one.
	if last := all[maxTopics]; !strings.HasPrefix(last.Detail, "80 more topics") || strings.Contains(fmt.Sprint(last), "secret") {
		t.Errorf("got %+v", last)
	}
}

func TestNoticeOfARepairEnds(t *testing.T) {
	ended := []log.EndedDamage{{Damage: log.Damage{Partition: protocol.TopicPartition{Topic: "orders"}, To: 1}, Ended: time.Unix(1e9, 0)}}
	if all := describe(nil, ended, ended[0].Ended.Add(noticeTime-time.Second)); len(all) != 1 || !all[0].IsNotice() {
		t.Errorf("before its end: %+v", all)
	}
	if all := describe(nil, ended, ended[0].Ended.Add(noticeTime)); len(all) != 0 {
		t.Errorf("after its end: %+v", all)
	}
}

func TestNoticeSaysThatOlderRepairsAreLeftOut(t *testing.T) {
	ended := slices.Repeat([]log.EndedDamage{{Damage: log.Damage{To: 1}, Ended: time.Unix(1e9, 0)}}, log.MaxEndedDamage)
	for _, count := range []int{len(ended) - 1, len(ended)} {
		detail := describe(nil, ended[:count], ended[0].Ended)[0].Detail
		if strings.Contains(detail, "only the last") != (count == len(ended)) {
			t.Errorf("%d ranges: %s", count, detail)
		}
	}
}
