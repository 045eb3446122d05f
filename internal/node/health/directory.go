package health

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
)

// checkDirectories finds the LDAP directories that this broker cannot use.
func (w *Watch) checkDirectories() (found []incident.Incident) {
	if w.DirectoryOutages == nil {
		return nil
	}
	for urls, reason := range w.DirectoryOutages() {
		found = append(found, incident.Incident{Kind: incident.KindLDAP, Key: hashKey(urls),
			Headline: fmt.Sprintf("Broker %d cannot check passwords at the LDAP directory", w.NodeID),
			Detail:   reason.Error(),
			Advice:   "repair the directory or the network to it; if it rejects the service account, write barnabas.ldap.bind.password.file again"})
	}
	return found
}

// checkIssuers finds the listeners for which this node cannot fetch the keys that sign access tokens.
func (w *Watch) checkIssuers() (found []incident.Incident) {
	if w.IssuerOutages == nil {
		return nil
	}
	for listener, reason := range w.IssuerOutages() {
		found = append(found, incident.Incident{Kind: incident.KindIssuer, Key: listener,
			Headline: fmt.Sprintf("Node %d cannot fetch the keys of the OAuth issuer for listener %s", w.NodeID, listener),
			Detail:   reason.Error(),
			Advice:   "repair the issuer or the network to it; this node keeps trying"})
	}
	return found
}
