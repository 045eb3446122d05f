package mirrorapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func siteWith(id byte, start, end int64, takenOverAt ...int64) Site {
	return Site{Topics: map[string]SiteTopic{"t": {ID: protocol.UUID{id}, TakenOverAt: takenOverAt,
		Logs: map[int32]metadata.OffsetRange{0: {From: start, To: end}}}}}
}

func TestCompareFindsEachDifference(t *testing.T) {
	empty := Site{Topics: map[string]SiteTopic{}}
	withOffset := func(offset int64) Site {
		return Site{Groups: map[string]map[protocol.TopicPartition]int64{"g": {{Topic: "t"}: offset}}}
	}
	for _, tt := range []struct {
		name         string
		source, here Site
		want         string
	}{
		{name: "equal", source: siteWith(1, 2, 9), here: siteWith(1, 2, 9)},
		{name: "missing here", source: siteWith(1, 0, 9), here: empty, want: "topic-only-at-source{0 0}"},
		{name: "missing at the source", source: empty, here: siteWith(1, 0, 9), want: "topic-only-here{0 0}"},
		{name: "another id", source: siteWith(1, 0, 9), here: siteWith(2, 0, 5), want: "other-topic{0 0}"},
		{name: "shorter at both ends", source: siteWith(1, 0, 9), here: siteWith(1, 2, 5), want: "newer-at-source{5 9} older-at-source{0 2}"},
		{name: "equal ends after a failover", source: siteWith(1, 0, 9), here: siteWith(1, 0, 9, 5), want: "newer-at-source{5 9} newer-here{5 9}"},
		{name: "a failback", source: siteWith(1, 7, 8, 5), here: siteWith(1, 0, 6), want: "newer-at-source{7 8} newer-here{5 6} older-here{0 5}"},
		{name: "an unknown source", source: Site{}, here: siteWith(1, 0, 9, 5), want: "newer-here{5 9}"},
		{name: "an equal offset", source: withOffset(0), here: withOffset(0)},
		{name: "another offset", source: withOffset(1), here: withOffset(2), want: "other-offset{0 0}"},
		{name: "a deleted group", source: Site{}, here: withOffset(0), want: "other-offset{0 0}"},
	} {
		var got []string
		for _, d := range Compare(tt.source, tt.here) {
			got = append(got, fmt.Sprintf("%s%v", d.Kind, d.Offsets))
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestPartitionGivesUpBothEnds(t *testing.T) {
	for want, cut := range map[string]Truncation{
		"[]":                   {Offset: 9, Start: 1},
		"[{{7 9} false true}]": {Offset: 7, HasOnlyCopy: true},
		"[{{2 4} true true} {{7 9} false false}]":  {Offset: 7, Start: 4, HasOnlyOlder: true},
		"[{{2 9} false false}]":                    {Offset: 20, Start: 20, Empty: true},
		"[{{2 9} false true}]":                     {Anew: true},
		"[{{2 5} true false} {{5 9} false false}]": {Offset: 5, Start: 8},
	} {
		if got := fmt.Sprint(Partition{Start: 2, End: 9, Truncation: cut}.GivesUp()); got != want {
			t.Errorf("%+v: got %s, want %s", cut, got, want)
		}
	}
}
