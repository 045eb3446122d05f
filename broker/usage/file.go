package usage

import (
	"encoding/json"
	"path/filepath"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/privatefile"
)

const (
	fileName = ".barnabas-access-use"

	observeInterval = time.Minute
	// maxSaveGap is how far the times in the file may lag. So after a crash, the last use can seem that much earlier.
	maxSaveGap = time.Hour
	// maxPause is the longest time without a save after which the uses still count as known. After a longer one, the clock may have
	// jumped, or another program may have served the directory.
	maxPause = 24 * time.Hour
)

// Open reads the newest file of the data directories. If there is none, or it is damaged, the uses are known from now on.
func Open(opts Options) *Ledger {
	l := &Ledger{opts: opts, logins: map[string]time.Time{}}
	for _, dir := range opts.Dirs {
		path := filepath.Join(dir, fileName)
		content, _ := env.ReadFile(opts.FS, path)
		var found state
		if json.Unmarshal(content, &found) == nil && found.Saved.After(l.state.Saved) {
			l.path, l.state, l.hadFile = path, found, true
		} else if l.path == "" {
			l.path = path
		}
	}
	if now := time.Now().UTC(); now.Sub(l.state.Saved) > maxPause {
		l.state.Since, l.state.ACLs = now, nil
		for _, u := range l.state.Users {
			u.KnownSince = now
		}
	}
	if l.state.Users == nil {
		l.state.Users = map[string]*facts.UserUse{}
	}
	return l
}

// Start keeps the file up to date until Close.
func (l *Ledger) Start() {
	l.stop = make(chan struct{})
	l.saving.Go(func() {
		for isFirst := true; ; isFirst = false {
			l.Observe()
			l.save(isFirst)
			select {
			case <-l.stop:
				return
			case <-time.After(observeInterval):
			}
		}
	})
}

// Close saves the last observation.
func (l *Ledger) Close() {
	if l == nil || l.stop == nil {
		return
	}
	l.closing.Do(func() {
		close(l.stop)
		l.saving.Wait()
		l.save(true)
	})
}

// save writes the file if that is due, or if isForced is true.
func (l *Ledger) save(isForced bool) {
	now := time.Now().UTC()
	var content []byte
	l.mu.Lock()
	isWanted := l.path != "" && (l.opts.IsWanted || l.hadFile || len(l.state.Users) > 0)
	if isWanted && (isForced || l.isDirty || now.Sub(l.state.Saved) > maxSaveGap) {
		l.state.Saved, l.isDirty = now, false
		content, _ = json.Marshal(&l.state) // no field can fail
	}
	l.mu.Unlock()
	if content == nil {
		return
	}
	if err := privatefile.ReplaceOn(l.opts.FS, l.path, content, privatefile.Options{NoSync: l.opts.NoSync}); err != nil {
		_ = l.opts.FS.Remove(l.path) // the old file would hide a use
		l.opts.Logger.Info("cannot save when ACLs and users were last used; a restart would forget it", "err", err)
	}
}
