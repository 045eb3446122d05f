package mirrorctl

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
)

func TestSwitchWaitsOnlyBrieflyForShareCoordinators(t *testing.T) {
	for _, tt := range []struct {
		later, want error
		warnings    int
	}{{nil, nil, 0}, {errShareCoordinatorMissing, nil, 1}, {errCoordinatorMissing, errCoordinatorMissing, 0}} {
		synctest.Test(t, func(t *testing.T) {
			next := errShareCoordinatorMissing
			notes, err := lowerForSwitch(t.Context(), func() (r mirrorapi.Report, err error) {
				err, next = next, tt.later
				return r, err
			})
			if !errors.Is(err, tt.want) || len(notes) != tt.warnings {
				t.Errorf("with %v from the second try on: got %q and %v", tt.later, notes, err)
			}
		})
	}
}
