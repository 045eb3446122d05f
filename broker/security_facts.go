package broker

import (
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/metadata"
)

// SecurityFacts returns the broker's part of the response to [adminapi.SecurityFacts].
func (b *Broker) SecurityFacts() *facts.Broker {
	c := b.Config()
	f := &facts.Broker{
		Summary: facts.Summary{ID: b.NodeID, Version: b.opts.Version, Started: b.opened.UTC(), FIPS: fips.Mode(), Strict: c.IsStrict(),
			AuditLog:      c.Broker().Audit.Enabled(),
			EncryptionKey: b.Image().OperatorKey() != ""},
		UseKnownSince:      b.usage.KnownSince(),
		TopicCount:         b.Image().TopicCount(),
		Weaknesses:         c.Weaknesses(),
		KeepsPasswordTimes: b.opts.Store.Supports(metadata.PasswordTimes) == nil,
		CannotEncrypt:      b.opts.Store.Supports(metadata.Encryption) != nil,
		HidesTokenSecrets:  b.security.Tokens().HideHMAC,
	}
	var superUsers []string
	if b.ACLs != nil {
		options := b.ACLs.Options()
		options.Groups = b.ACLs.Groups()
		f.Authorizer = facts.NewAuthorizer(options)
		superUsers = f.Authorizer.SuperUsers
	}
	f.Tokens, f.TokensLeftOut = b.security.TokenFacts(superUsers)
	for _, l := range b.listeners {
		described := l.security.Facts("Kafka", l.Addr().String())
		if b.secret != nil && takesSecret(l.cfg) {
			described.Logins = append(described.Logins, "cluster secret with TLS 1.3")
		}
		f.Listeners = append(f.Listeners, described)
	}
	return f
}
