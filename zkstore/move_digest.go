package zkstore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Tools that write znodes know no freeze. This file detects their writes.

// digest returns a text that is equal for equal metadata. Every client of ZooKeeper may read it, so it covers the passwords of
// brokers only in their encrypted form.
func (m *Metadata) digest(passwords *PasswordEncoder) string {
	records := slices.DeleteFunc(slices.Collect(m.Image.Records()), func(r metadata.Record) bool {
		c, ok := r.(*metadata.ConfigRecord)
		isPassword := ok && c.Resource.Type == metadata.BrokerResource && passwords.IsPassword != nil && passwords.IsPassword(c.Name)
		return isPassword || (ok && c.Resource.HasMarks()) // brokers of earlier versions read no marks
	})
	sum := sha256.Sum256(fmt.Appendf(metadata.AppendRecords(nil, records), "%q %q", m.storedBrokerConfigs, m.Unfinished))
	return hex.EncodeToString(sum[:])
}

// readAndWatch reads all metadata in a new session, for session.mayHaveChanged. The reads watch what exists. A tool that creates
// another znode also creates a notification or a request.
func readAndWatch(s *session, opts Options) (*Metadata, error) {
	for _, dir := range append([]string{parent(reassignPath)}, notificationDirs...) {
		if _, err := s.children(dir); err != nil {
			return nil, err
		}
	}
	return readMetadata(s, opts)
}

// mayHaveChanged reports whether a watch on the metadata has fired since the last call, or may have been lost.
func (s *session) mayHaveChanged() bool {
	if s.dead.Load() {
		return true
	}
	for _, queue := range []*changeQueue{s.watches.cluster, s.watches.security, s.watches.securityDirs} {
		for path := range queue.take() {
			if !strings.HasPrefix(path, brokersPath) {
				return true
			}
		}
	}
	return false
}

// WatchAfterMove reports whether ZooKeeper's metadata differs from the copy that has this digest: once, and then after each write.
// It returns when ctx ends, and reports nothing while ZooKeeper is unavailable.
func WatchAfterMove(ctx context.Context, opts Options, digest string, report func(differs bool)) {
	const interval = 5 * time.Second
	for pace.Sleep(ctx, interval) == nil {
		_, err := withSession(ctx, opts, func(s *session) (none struct{}, _ error) {
			m, err := readAndWatch(s, opts)
			if err != nil {
				return none, err
			}
			report(m.digest(&opts.Passwords) != digest)
			for err == nil && !s.mayHaveChanged() {
				err = pace.Sleep(ctx, time.Second)
			}
			return none, err
		})
		if isUnusable(err) {
			report(true)
		}
	}
}
