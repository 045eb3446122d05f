package kerberos

import (
	"errors"
	"fmt"
	"net"

	"github.com/jcmturner/gokrb5/v8/iana/errorcode"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/barnabas-broker/barnabas/auth"
)

// SelfTest logs the service in at its KDC with the key table, fetches a ticket for the service itself and accepts it. A
// broker calls it before it opens its ports, so that a wrong key table, name or clock is detected at startup and not when
// the first client connects. krb5Conf is the path of krb5.conf. The call waits for the KDC, which can take tens of seconds.
func (m *Mechanism) SelfTest(krb5Conf string, keytabData []byte) (err error) {
	defer recoverFromLibrary(&err)
	conf, err := LoadConf(krb5Conf)
	if err != nil {
		return err
	}
	a, err := newKeytabAccount(conf, newKDCRotations(net.DefaultResolver), m.service, m.path, keytabData)
	if err != nil {
		return err
	}
	a.settings.LibDefaults.NoAddresses = true // the ticket comes over no connection, so it would fail the check of its addresses
	tgt, err := a.logIn()
	if rejection, ok := errors.AsType[messages.KRBError](err); ok && rejection.ErrorCode == errorcode.KDC_ERR_C_PRINCIPAL_UNKNOWN {
		return fmt.Errorf("%w; in Active Directory, make this name the account's userPrincipalName, or set isInitiator=false if it only accepts tickets", err)
	}
	if err != nil {
		return err
	}
	t, err := a.requestServiceTicket(tgt, types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, m.service.withoutRealm()), m.service.Realm)
	if err != nil {
		return fmt.Errorf("get a ticket for %v: %w", m.service, err)
	}
	token, err := t.initialToken()
	if err != nil {
		return err
	}
	if _, err := m.acceptInitialToken(token, auth.Peer{}); err != nil {
		return fmt.Errorf("accept a ticket that the KDC has just made for %v: %w", m.service, err)
	}
	return nil
}

func (n Name) withoutRealm() string {
	if n.Host != "" {
		return n.Service + "/" + n.Host
	}
	return n.Service
}
