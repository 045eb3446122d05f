package zkstore

import (
	"os"
	"strconv"
	"strings"
)

// A broker that was killed stays registered until its session expires, and could not register again before that. To avoid
// that wait, the session id is saved in a file. The next process holds the lock on the same data directories, which proves
// that the earlier process has ended. It can therefore remove the old session's znodes immediately.

// readSessionFile returns the id of the session that an earlier process had, 0 if none is known.
func readSessionFile(path string) int64 {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	id, _ := strconv.ParseInt(strings.TrimSpace(string(data)), 16, 64)
	return id
}

// saveSession writes the id of the current session.
func (s *Store) saveSession() {
	if s.opts.SessionFile == "" {
		return
	}
	s.savingSession.Lock()
	defer s.savingSession.Unlock()
	id := s.currentSession.Load().conn.SessionID()
	if err := os.WriteFile(s.opts.SessionFile, []byte(strconv.FormatInt(id, 16)+"\n"), 0o600); err != nil {
		s.logger.Warn("cannot store the ZooKeeper session id; after kill -9, the next start waits for the session to expire", "err", err)
	}
}
