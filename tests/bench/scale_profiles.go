package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// profilePart is a CPU profile of one scaleWindow. A broker needs the length of a profile before it begins, and the
// length of a phase is not known then. So a phase has several parts, which go tool pprof adds up.
type profilePart struct {
	path  string
	began time.Time
	data  []byte
}

// profileIdle saves profiles after an idle phase has been measured, so that they do not change its figure.
func (b *scaleBench) profileIdle(ctx context.Context, phase string) error {
	if b.profiles == "" {
		return nil
	}
	stop, err := b.startProfiles(ctx, phase)
	if err != nil {
		return err
	}
	time.Sleep(quietWindows*scaleWindow - scaleWindow/2)
	return stop(time.Now())
}

// startProfiles profiles the active controller and the last broker, if -profiles is set. stop saves the parts that have begun
// before the end of the phase.
func (b *scaleBench) startProfiles(ctx context.Context, phase string) (stop func(end time.Time) error, err error) {
	if b.profiles == "" {
		return func(time.Time) error { return nil }, nil
	}
	controller, err := b.quorumLeader(ctx)
	if err := errors.Join(err, os.MkdirAll(b.profiles, 0o755)); err != nil {
		return nil, err
	}
	stopping, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var parts [2][]profilePart
	var errs [2]error
	for i, id := range []int{controller, b.size} {
		prefix := filepath.Join(b.profiles, fmt.Sprintf("%s-round%d-%s-%s", b.kind, b.round, phase, []string{"controller", "broker"}[i]))
		wg.Go(func() { parts[i], errs[i] = profileUntil(stopping, b.adminAddrs[id], prefix) })
	}
	return func(end time.Time) error {
		cancel()
		wg.Wait()
		err := errors.Join(errs[:]...)
		for _, part := range append(parts[0], parts[1]...) {
			if part.began.Before(end) {
				err = errors.Join(err, os.WriteFile(part.path, part.data, 0o644))
			}
		}
		return err
	}, nil
}

// profileUntil takes one part after the other. It finishes the part during which ctx ends.
func profileUntil(ctx context.Context, adminAddr, prefix string) (parts []profilePart, err error) {
	for ctx.Err() == nil {
		part := profilePart{path: fmt.Sprintf("%s-%03d.pprof", prefix, len(parts)+1), began: time.Now()}
		if part.data, err = takeProfile(adminAddr, scaleWindow); err != nil {
			return parts, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// takeProfile returns a CPU profile of a whole number of seconds.
func takeProfile(adminAddr string, length time.Duration) ([]byte, error) {
	client := http.Client{Timeout: waitTimeout}
	response, err := client.Get(fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", adminAddr, max(1, length/time.Second)))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("a profile of %s: %s: %s", adminAddr, response.Status, data)
	}
	return data, err
}
