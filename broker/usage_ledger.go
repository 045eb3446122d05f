package broker

import (
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/usage"
	"github.com/barnabas-broker/barnabas/internal/base/env"
)

// openUsage reads when ACLs and users were last used.
func (b *Broker) openUsage() {
	opts := usage.Options{FS: env.OrOS(b.opts.Env.FS), Dirs: b.onlineDirs(), NoSync: b.opts.NoSync, Logger: b.Logger, ACLs: b.ACLs,
		Passwords: b.security.PasswordFacts, IsWanted: b.ACLs != nil || b.opts.Config.Broker().Audit.Enabled()}
	opts.EachSession = func(visit func(auth.Principal)) {
		b.Sockets.HasSession(func(s *network.Session) bool {
			if s.Authenticated {
				visit(s.Principal)
			}
			return false
		})
	}
	b.usage = usage.Open(opts)
	b.OnLogin = b.usage.NoteLogin
}
