package network

import "testing"

func TestThePaceOfARequest(t *testing.T) {
	const enough = 512 * 60
	t.Run("one byte and then nothing", func(t *testing.T) {
		var p receiveRateMeter
		p.markWaiting(1000)
		for now, want := range map[int64]bool{1000: false, 1060: false, 1062: true} {
			if got := p.tooSlow(now); got != want {
				t.Errorf("at %d: %v", now, got)
			}
		}
	})
	t.Run("a byte every second", func(t *testing.T) {
		var p receiveRateMeter
		for now := int64(1000); now < 1061; now++ {
			p.markWaiting(now)
			if p.tooSlow(now) {
				t.Fatalf("too early, at %d", now)
			}
			if p.countReceived(now+1, 1, enough) {
				t.Fatal("that is not enough")
			}
		}
		p.markWaiting(1061)
		if !p.tooSlow(1062) {
			t.Error("it is not noticed")
		}
	})
	t.Run("100 MB at 1 KB a second", func(t *testing.T) {
		var p receiveRateMeter
		for now := int64(1000); now < 101_000; now += 10 {
			p.markWaiting(now)
			if p.tooSlow(now + 10) {
				t.Fatalf("closed after %d seconds", now-1000)
			}
			p.countReceived(now+10, 10_240, enough)
		}
	})
	t.Run("half a minute of nothing, then the rest at once", func(t *testing.T) {
		var p receiveRateMeter
		p.markWaiting(1000)
		p.countReceived(1045, enough, enough)
		p.markWaiting(1045)
		if p.tooSlow(1100) {
			t.Error("closed")
		}
	})
	t.Run("the broker does not read for an hour", func(t *testing.T) {
		var p receiveRateMeter
		p.markWaiting(1000)
		p.countReceived(1010, 100, enough)
		if p.tooSlow(5000) {
			t.Error("the connection was closed although no request waits")
		}
		p.markWaiting(5000)
		if p.tooSlow(5040) {
			t.Error("the hour counts")
		}
		if !p.tooSlow(5052) {
			t.Error("what was waited before does not count")
		}
	})
	t.Run("every request has a minute of its own", func(t *testing.T) {
		var p receiveRateMeter
		p.markWaiting(1000)
		p.countReceived(1050, 10, enough)
		p.markComplete()
		p.markWaiting(1050)
		if p.tooSlow(1109) {
			t.Error("closed for the one before")
		}
	})
}
