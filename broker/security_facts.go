package broker

import (
	"encoding/json"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// securityFactsEntries answers a request for [facts.Name]. The caller has checked DescribeConfigs on the cluster. The facts
// name ACLs and users, so they also need Describe.
func (b *Broker) securityFactsEntries(r *network.Request) []config.Entry {
	if b.Operations(r, acl.Cluster())&(1<<acl.Describe) == 0 {
		return nil
	}
	value, err := json.Marshal(b.securityFacts())
	if err != nil {
		return nil
	}
	return protocol.DocumentEntries(facts.Name, string(value))
}

func (b *Broker) securityFacts() *facts.Broker {
	c := b.Config()
	f := &facts.Broker{
		Summary: facts.Summary{ID: b.NodeID, Version: b.opts.Version, Started: b.opened.UTC(), FIPS: fips.Mode(), Strict: c.IsStrict(),
			AuditLog:      c.Broker().Audit.Enabled(),
			EncryptionKey: b.Image().OperatorKey() != ""},
		TopicCount:         b.Image().TopicCount(),
		Weaknesses:         c.Weaknesses(),
		UnusedACLs:         b.UnusedACLs(),
		Passwords:          b.security.PasswordFacts(),
		KeepsPasswordTimes: b.opts.Store.Supports(metadata.PasswordTimes) == nil,
	}
	if b.ACLs != nil {
		options := b.ACLs.Options()
		options.Groups = b.ACLs.Groups()
		f.Authorizer = facts.NewAuthorizer(options)
	}
	for _, l := range b.listeners {
		described := l.security.Facts("Kafka", l.Addr().String())
		if b.secret != nil && l.cfg.InterBroker {
			described.Logins = append(described.Logins, "cluster secret with TLS 1.3")
		}
		f.Listeners = append(f.Listeners, described)
	}
	if b.opts.ListenerFacts != nil {
		f.Listeners = append(f.Listeners, b.opts.ListenerFacts()...)
	}
	return f
}
