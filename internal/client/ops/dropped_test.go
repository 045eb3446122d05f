package ops

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestDropNamesBothEndsOfALog(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	tiered := LogFacts{TopicPartition: protocol.TopicPartition{Topic: "t"}, Start: 10, End: 100, LocalStart: 60, LocalBytes: 400, RemoteBytesPerOffset: 2,
		OldestMs: now.Add(-49 * time.Hour).UnixMilli(), NewestOffset: 99, NewestMs: now.Add(-90 * time.Second).UnixMilli()}
	unknown := LogFacts{TopicPartition: tiered.TopicPartition, Start: 10, End: 100,
		LocalStart: -1, LocalBytes: -1, RemoteBytesPerOffset: -1, OldestMs: -1, NewestOffset: -1, NewestMs: -1}
	const whole = "t 0 10 99 90 50 500 B 2d 1m"
	for _, tt := range []struct {
		name     string
		log      LogFacts
		from, to int64
		want     []string
	}{
		{"all is kept", tiered, 0, NoEnd, nil},
		{"exactly the log is kept", tiered, 10, 100, nil},
		{"remote records", tiered, 30, NoEnd, []string{"t 0 10 29 20 20 40 B 2d -"}},
		{"remote and local records", tiered, 70, NoEnd, []string{"t 0 10 69 60 50 200 B 2d -"}},
		{"both ends", tiered, 11, 99, []string{"t 0 10 10 1 1 2 B 2d -", "t 0 99 99 1 0 10 B - 1m"}},
		{"nothing is kept", tiered, 0, 0, []string{whole}},
		{"the kept range lies above the log", tiered, 200, NoEnd, []string{whole}},
		{"the kept range is reversed", tiered, 80, 20, []string{whole}},
		{"only offsets are known", unknown, 30, NoEnd, []string{"t 0 10 29 20 - - - -"}},
		{"the log is empty", LogFacts{Start: 5, End: 5}, 0, 0, nil},
	} {
		var got []string
		for _, d := range tt.log.Drop(metadata.OffsetRange{From: tt.from, To: tt.to}) {
			got = append(got, strings.Join(d.Cells(now), " "))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
	got := SummarizeDropped(tiered.Drop(metadata.OffsetRange{From: 11, To: 99}), now)
	if want := "2 offsets in 1 partition, about 12 B, up to 2d old"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
