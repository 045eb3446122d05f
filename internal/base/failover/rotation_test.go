package failover

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type fixedResolver []string

func (f *fixedResolver) LookupHost(context.Context, string) ([]string, error) { return *f, nil }

func TestAttemptBeginsAfterTheLastFailure(t *testing.T) {
	var resolver fixedResolver
	r := NewRotation(&resolver)
	for _, step := range []struct{ failed, resolved, want string }{
		{"", "a b c a", "a:1 b:1 c:1"},
		{"a:1", "a b c", "b:1 c:1 a:1"},
		{"b:1", "b a c", "c:1 a:1 b:1"},
		{"c:1", "a b c", "a:1 b:1 c:1"},
		{"a:1", "a c ::1", "[::1]:1 c:1 a:1"},
	} {
		r.Fail(step.failed)
		resolver = strings.Fields(step.resolved)
		if got, err := r.Resolve(t.Context(), "name:1"); err != nil || strings.Join(got, " ") != step.want {
			t.Errorf("%+v: got %q, %v", step, got, err)
		}
	}
}

func TestFirstPassesFailedAndSlowAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("refused")
		try := func(ctx context.Context, address string) (string, error) {
			switch address {
			case "refused":
				return "", refused
			case "silent":
				<-ctx.Done()
				return "", ctx.Err()
			case "slow":
				time.Sleep(time.Minute)
			}
			return address, nil
		}
		discarded := make(chan string, 5)
		discard := func(address string) { discarded <- address }
		r, addresses := NewRotation(nil), []string{"refused", "silent", "slow", "good", "unused"}
		if got, index, err := First(t.Context(), r, addresses, time.Second, try, discard); got != "good" || index != 3 || err != nil {
			t.Errorf("got %q, %d, %v", got, index, err)
		}
		if got := <-discarded; got != "slow" {
			t.Errorf("%q is discarded", got)
		}
		r.Sort(addresses)
		if !slices.Equal(addresses, []string{"good", "unused", "refused", "silent", "slow"}) {
			t.Errorf("the next attempt has the order %q", addresses)
		}

		if got, _, err := First(t.Context(), r, []string{"slow", "refused"}, time.Second, try, discard); got != "slow" {
			t.Errorf("the only address that works is given up: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, _, err := First(ctx, r, []string{"silent", "refused"}, time.Second, try, discard)
		if !errors.Is(err, refused) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the error lacks a reason: %v", err)
		}
	})
}
