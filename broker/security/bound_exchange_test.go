package security

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
)

// plainOfAlice returns a mechanism, and a function that sets the password of its only user.
func plainOfAlice(closesOnChange bool) (m *liveMechanism, set func(password string)) {
	m = &liveMechanism{manager: &Manager{opts: Options{Store: metadatatest.FixedStore{Served: metadata.EmptyImage()}}},
		name: auth.MechanismPlain, closesOnChange: closesOnChange}
	return m, func(password string) {
		users := map[string]string{"user_alice": password}
		m.replace(preparedMechanism{Mechanism: auth.NewPlain(auth.NewPlainUsers(users)), plain: users})
	}
}

func TestPasswordChangeDuringLogin(t *testing.T) {
	m, set := plainOfAlice(false)
	set("old")
	exchange := m.Start(auth.Peer{})
	set("new")
	if step, err := exchange.Step([]byte("\x00alice\x00old")); !errors.Is(err, errPasswordChanged) {
		t.Errorf("result: %+v, %v", step.Done, err)
	}
}

func TestWhatEndsASession(t *testing.T) {
	for _, tt := range []struct {
		closesOnChange bool
		quorumUser     string
		passwords      []string // an empty one deletes the user
		want           error
	}{
		{passwords: []string{"new"}},
		{closesOnChange: true, passwords: []string{"new"}, want: errPasswordGone},
		{passwords: []string{""}, want: errPasswordDeleted},
		{passwords: []string{"", "old"}, want: errPasswordDeleted},
		{quorumUser: "alice", passwords: []string{""}},
		{quorumUser: "alice", closesOnChange: true, passwords: []string{""}, want: errPasswordDeleted},
	} {
		m, set := plainOfAlice(tt.closesOnChange)
		m.quorumUser = tt.quorumUser
		set("old")
		step, err := m.Start(auth.Peer{}).Step([]byte("\x00alice\x00old"))
		if err != nil {
			t.Fatal(err)
		}
		for _, password := range tt.passwords {
			set(password)
		}
		if got := step.Done.Validity.Err(); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}
