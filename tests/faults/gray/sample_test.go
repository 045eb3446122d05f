//go:build peers

package gray

import (
	"errors"
	"fmt"
	"os/exec"
	"testing"
)

// TestGraySample has the two faults of the active controller that would stop all partitions.
func TestGraySample(t *testing.T) {
	runCases(t, *cellsFlag, []testCase{
		{name: "controller-disk-hangs", run: controllerDiskHangs},
		{name: "controller-port-is-dropped", run: controllerPortIsDropped},
	})
}

// Another node must take over the controller's role and the leaderships. The restart of a healthy node must then be rejected.
func controllerDiskHangs(s *scene) {
	s.startWriter()
	sick := s.activeController()
	began, repair := s.inject(hangingDisk, sick)
	s.expectWrites(began, 2*session)
	s.expectIncident(sick, hangingDisk.incident)
	healthy := s.brokersBut(sick)[0]
	out, err := s.command(healthy, "cluster", "can-restart", fmt.Sprint(healthy.ID))
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 4 { // 4 means "not yet"
		s.Errorf("can-restart of the healthy broker %d: %v: %s", healthy.ID, err, out)
	}
	s.expectRecovery(repair)
}

// The heartbeats of the other brokers no longer arrive. The controller must not take that for their failure.
func controllerPortIsDropped(s *scene) {
	s.startWriter()
	sick, failedBefore := s.activeController(), len(s.writer.Failures())
	began, repair := s.inject(controllerPortIn, sick)
	s.expectWrites(began, 2*session)
	s.expectIncident(sick, controllerPortIn.incident)
	if failures := s.writer.Failures()[failedBefore:]; len(failures) > 0 {
		s.Errorf("%d writes have failed, first: %v", len(failures), failures[0])
	}
	s.expectNoAlarm()
	s.expectRecovery(repair)
}
