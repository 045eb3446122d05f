package registry_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
)

func TestGuessingPasswordsByBasicIsSlow(t *testing.T) {
	b := guarded(t)
	status := func(login string) int {
		_, err := client(t, b, login).SupportedTypes(t.Context())
		if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
			return refusal.StatusCode
		} else if err != nil {
			t.Fatal(err)
		}
		return 200
	}
	for range 30 {
		if got := status("bob:old"); got != 401 {
			t.Fatalf("the same wrong password again: status %d", got)
		}
	}
	play(t, b, "bob GET /schemas/types -> 200")
	// A slow machine gives time for another guess, even between these two.
	for tries := 0; status(fmt.Sprint("carl:guess", tries)) != 429 || status("carl:secret") != 429; tries++ {
		if tries == 50 {
			t.Fatal("50 guesses are checked")
		}
	}
	if got := status("alice:secret"); got != 200 {
		t.Errorf("another user: status %d", got)
	}
}
