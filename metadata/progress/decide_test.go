package progress

import (
	"testing"
	"time"
)

// judged is a broker with two healthy peers that reports once a second.
type judged struct {
	Broker
	t        *testing.T
	now      time.Time
	isNeeded bool
}

func newJudged(t *testing.T) *judged {
	b := &judged{t: t, now: start}
	b.Broker = Broker{Peers: []Node{{ID: 2, Steady: time.Hour}, {ID: 3, Steady: time.Hour}}, DemotesSlow: true, IsNeeded: func() bool { return b.isNeeded }}
	return b
}

func (b *judged) report(n Node) {
	b.now, b.Node = b.now.Add(time.Second), n
	b.ID = 1
	b.Verdict, b.Record = limits.Decide(b.Broker, b.now)
}

// expect sends a report, and compares the verdict.
func (b *judged) expect(n Node, want string) {
	b.t.Helper()
	b.report(n)
	got := describe(b.Verdict.Demotion)
	if b.Verdict.IsFenced {
		got += ", fenced"
	}
	if got != want {
		b.t.Fatalf("after %v the verdict is %q, want %q", b.now.Sub(start), got, want)
	}
}

// expectProbation sends healthy reports until the broker has its roles again.
func (b *judged) expectProbation(want time.Duration) {
	b.t.Helper()
	since := b.now
	for b.Verdict.Demotion != nil && b.now.Sub(since) < time.Hour {
		b.report(healthy)
	}
	if got := b.now.Sub(since); got != want {
		b.t.Fatalf("the probation takes %v, want %v", got, want)
	}
}

func TestDecide(t *testing.T) {
	overdue := stalled(limits.Overdue)
	for name, history := range map[string]func(b *judged){
		"a healthy broker keeps its roles, and its need is not computed": func(b *judged) {
			b.IsNeeded = nil
			b.expect(healthy, "")
		},
		"the probation doubles up to a limit": func(b *judged) {
			for _, factor := range []time.Duration{1, 2, 4, 8, 16, 32, 64, 64} {
				b.expect(overdue, "stalled /data")
				b.expectProbation(factor * limits.Overdue)
			}
		},
		"a long healthy time resets the probation": func(b *judged) {
			for range 2 {
				b.expect(overdue, "stalled /data")
				b.expectProbation(limits.Overdue)
				b.now = b.now.Add(forgetAfter * limits.Overdue)
			}
		},
		"a fault during the probation begins it again": func(b *judged) {
			b.expect(overdue, "stalled /data")
			b.expect(healthy, "stalled /data")
			b.expect(overdue, "stalled /data")
			b.expectProbation(limits.Overdue)
		},
		"a verdict that has to be repeated counts once": func(b *judged) {
			b.expect(overdue, "stalled /data")
			b.Verdict = Verdict{}
			b.expect(overdue, "stalled /data")
			b.expectProbation(limits.Overdue)
		},
		"a new controller waits for reports before the probation begins": func(b *judged) {
			b.expect(notReaching(2, 3), "isolated from [2 3]")
			b.Record = Record{}
			b.expectProbation(time.Second + 2*limits.Overdue)
		},
		"the probation ends when the broker is needed": func(b *judged) {
			b.expect(overdue, "stalled /data")
			b.isNeeded = true
			b.expect(healthy, "")
		},
		"a stalled broker is demoted although it is needed": func(b *judged) {
			b.isNeeded = true
			b.expect(overdue, "stalled /data")
			b.expect(overdue, "stalled /data")
		},
		"a stall goes on when the peers are gone": func(b *judged) {
			b.expect(overdue, "stalled /data")
			b.Peers, b.isNeeded = nil, true
			b.expect(overdue, "stalled /data")
		},
		"a single node keeps its roles": func(b *judged) {
			b.Peers = nil
			b.expect(behind(overdue, time.Hour), "")
		},
	} {
		t.Run(name, func(t *testing.T) { history(newJudged(t)) })
	}
}

func TestDecideOnSlowAndStaleBrokers(t *testing.T) {
	overdue, slow, stale := stalled(limits.Overdue), slowDisk(90), behind(healthy, 2*limits.Overdue)
	for name, history := range map[string]func(b *judged){
		"a slow broker returns at once when it is needed, and gets time to join the ISRs": func(b *judged) {
			b.expect(slow, "slow /slow")
			b.isNeeded = true
			b.expect(slow, "")
			b.isNeeded = false
			for range 2*limits.Overdue/time.Second - 1 {
				b.expect(slow, "")
			}
			b.expect(slow, "slow /slow")
		},
		"a slow broker is not demoted while it is needed, as when another one is demoted": func(b *judged) {
			b.isNeeded = true
			b.expect(slow, "")
		},
		"a slow broker keeps its first cause until it stalls": func(b *judged) {
			b.expect(slow, "slow /slow")
			b.expect(paused(90), "slow /slow")
			b.expect(overdue, "stalled /data")
		},
		"the setting turns off only the demotions for slowness": func(b *judged) {
			b.DemotesSlow = false
			b.expect(slow, "")
			b.expect(paused(90), "")
			b.expect(overdue, "stalled /data")
			b.expectProbation(limits.Overdue)
		},
		"the setting ends a demotion for slowness at once": func(b *judged) {
			b.expect(slow, "slow /slow")
			b.DemotesSlow = false
			b.expect(slow, "")
		},
		"a stale broker is fenced until it has caught up": func(b *judged) {
			b.expect(stale, "stale, fenced")
			b.isNeeded = true
			b.expect(behind(healthy, 1), "stale, fenced")
			b.isNeeded = false
			b.expect(healthy, "stale")
			b.expectProbation(limits.Overdue - time.Second)
		},
		"a stalled broker is fenced as soon as its metadata is behind": func(b *judged) {
			b.expect(behind(overdue, limits.Suspect()-1), "stalled /data")
			b.expect(behind(overdue, limits.Suspect()), "stalled /data, fenced")
		},
	} {
		t.Run(name, func(t *testing.T) { history(newJudged(t)) })
	}
}

// The controller writes a record whenever the pointer changes.
func TestLastingFaultKeepsItsValue(t *testing.T) {
	b := newJudged(t)
	b.report(stalled(limits.Overdue))
	first := b.Verdict.Demotion
	b.report(stalled(time.Minute))
	if b.Verdict.Demotion != first {
		t.Errorf("%+v has replaced %+v", b.Verdict.Demotion, first)
	}
}
