package security

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestPasswordChangeDuringLogin(t *testing.T) {
	for _, binds := range []bool{true, false} {
		m := &liveMechanism{manager: &Manager{opts: Options{Store: metadatatest.FixedStore{Served: metadata.EmptyImage()}}},
			name: auth.MechanismPlain, bindsSessions: binds}
		set := func(password string) {
			users := map[string]string{"user_alice": password}
			m.replace(preparedMechanism{Mechanism: auth.NewPlain(auth.NewPlainUsers(users)), plain: users})
		}
		set("old")
		exchange := m.Start(auth.Peer{})
		set("new")
		step, err := exchange.Step([]byte("\x00alice\x00old"))
		if errors.Is(err, errPasswordChanged) != binds || (!binds && step.Done.Validity != nil) {
			t.Errorf("bound: %t, result: %+v, %v", binds, step.Done, err)
		}
	}
}
