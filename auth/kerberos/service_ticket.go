package kerberos

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

const maxReferrals = 10

// requestHostTicket returns a ticket for a service on a host. If neither [domain_realm] nor the client's realm knows the host, it asks
// that realm for a referral. Then it tries the host's domain as a realm, as MIT's library does.
func (a *account) requestHostTicket(tgt *ticket, service, host string) (*ticket, error) {
	name, realm := service+"/"+host, a.settings.ResolveRealm(host)
	t, err := a.requestServiceTicket(tgt, types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, name), cmp.Or(realm, a.realm))
	_, domain, _ := strings.Cut(strings.ToUpper(host), ".")
	mayBeElsewhere := realm == "" && domain != "" && net.ParseIP(host) == nil
	if errors.Is(err, ErrUnknownService) && mayBeElsewhere {
		for _, guess := range slices.Compact([]string{a.realm, domain}) {
			if found, guessErr := a.requestServiceTicket(tgt, types.NewPrincipalName(nametype.KRB_NT_SRV_HST, name), guess); guessErr == nil {
				return found, nil
			}
		}
	}
	return t, err
}

// requestServiceTicket follows the trusts to a realm, and requests a ticket there. Each KDC is asked for the farthest realm first.
func (a *account) requestServiceTicket(tgt *ticket, service types.PrincipalName, realm string) (*ticket, error) {
	path := a.conf.trustPath(a.realm, realm)
	for at, to := 0, len(path)-1; at < to; {
		next, err := a.requestTicket(tgt, types.NewPrincipalName(nametype.KRB_NT_SRV_INST, "krbtgt/"+path[to]), path[at])
		switch {
		case err == nil:
			tgt, at, to = next, to, len(path)-1
		case errors.Is(err, ErrUnknownService) && to > at+1:
			to--
		default:
			return nil, err
		}
	}
	t, err := a.requestTicket(tgt, service, realm)
	if err != nil {
		return nil, err
	}
	if err := checkSessionKey(t.key); err != nil {
		return nil, err
	}
	return t, nil
}

// trustPath returns two realms with those that [capaths] puts between them. A KDC finds the path along a hierarchy by itself.
func (c *Conf) trustPath(from, to string) []string {
	if from == to {
		return []string{from}
	}
	between := slices.DeleteFunc(splitValues(c.relations[profilePath("capaths", from, to)]...), func(realm string) bool { return realm == "." })
	return slices.Concat([]string{from}, between, []string{to})
}

// requestTicket does a TGS exchange, and follows referrals to other realms (RFC 6806 §8).
func (a *account) requestTicket(tgt *ticket, service types.PrincipalName, realm string) (*ticket, error) {
	for range maxReferrals {
		request, err := a.newTGSRequest(tgt, service, realm)
		if err != nil {
			return nil, err
		}
		der, err := a.askKDC(realm, &request)
		if err != nil {
			return nil, err
		}
		var response messages.TGSRep
		if err := response.Unmarshal(der); err != nil {
			return nil, err
		}
		if err := response.DecryptEncPart(tgt.key); err != nil {
			return nil, err
		}
		if _, err := response.Verify(a.settings, request); err != nil {
			return nil, err
		}
		t, issuedFor := newTicket(&response.KDCRepFields), response.DecryptedEncPart.SName
		next, isReferral := strings.CutPrefix(issuedFor.PrincipalNameString(), "krbtgt/")
		if !isReferral || issuedFor.Equal(service) {
			return t, nil
		}
		tgt, realm = t, next
	}
	return nil, errors.New("too many referrals to other realms")
}

// newTGSRequest returns a request whose authenticator has the client's realm. The library takes that realm from the ticket, which
// is wrong after the second trust. So it gets a copy with the client's realm, and the real ticket then replaces the copy.
func (a *account) newTGSRequest(tgt *ticket, service types.PrincipalName, realm string) (messages.TGSReq, error) {
	copied, settings := tgt.sealed, *a.settings
	copied.Realm = tgt.realm
	if service.NameType == nametype.KRB_NT_SRV_HST {
		settings.LibDefaults.Canonicalize = true // asks for a referral
	}
	request, err := messages.NewTGSReq(tgt.client, realm, &settings, copied, tgt.key, service, false)
	if err != nil {
		return request, err
	}
	var proof messages.APReq
	if err := proof.Unmarshal(request.PAData[0].PADataValue); err != nil {
		return request, err
	}
	proof.Ticket = tgt.sealed
	request.PAData[0].PADataValue, err = proof.Marshal()
	return request, err
}
