package kerberos

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/addrtype"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/barnabas-broker/barnabas/auth"
)

// mechanismOID is the OID of Kerberos 5, 1.2.840.113554.1.2.2, as it is encoded in a token.
var mechanismOID = []byte{6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2}

// Token ids, which follow the mechanism OID (RFC 4121 §4.1).
var (
	tokenAPReq = []byte{1, 0}
	tokenAPRep = []byte{2, 0}
)

// Bits of the flags in the authenticator's checksum (RFC 4121 §4.1.1), of the options of
// an AP-REQ and of a ticket (RFC 4120).
const (
	contextMutual   = 0x0002
	contextDCEStyle = 0x1000

	optionUseSessionKey = 1

	ticketInvalid                = 7
	ticketTransitedPolicyChecked = 12
	ticketAnonymous              = 16

	checksumGSSAPI = 0x8003
)

// securityContext is what an AP-REQ has established.
type securityContext struct {
	client            Name
	service           string // the name in the ticket, as service@host; it is not authenticated
	mutual            bool
	key               types.EncryptionKey // key for per-message tokens: the client's subkey if it sent one, else ticketKey
	ticketKey         types.EncryptionKey
	initiatorSequence uint64
	authenticatorTime time.Time
	authenticatorUsec int
	account           auth.Principal // from the PAC; zero without Options.UsesPAC
	expiresAt         time.Time      // when the ticket is no longer accepted
}

// acceptInitialToken checks an initial token. The client has to have a ticket for this service and to prove,
// with the authenticator, that it knows the ticket's session key.
func (m *Mechanism) acceptInitialToken(token []byte, peer auth.Peer) (securityContext, error) {
	inner, err := unframeInitialToken(token)
	if err != nil {
		return securityContext{}, err
	}
	var request messages.APReq
	if err := request.Unmarshal(inner); err != nil {
		return securityContext{}, errors.New("the AP-REQ is malformed")
	}
	ticket, err := m.decryptAndCheckTicket(&request, peer)
	if err != nil {
		return securityContext{}, err
	}
	authenticator, err := m.decryptAndCheckAuthenticator(&request, &ticket.EncTicketPart)
	if err != nil {
		return securityContext{}, err
	}
	client, account, err := m.identifyClient(ticket)
	if err != nil {
		return securityContext{}, err
	}
	c := securityContext{
		client: client, key: ticket.Key, ticketKey: ticket.Key,
		account: account, expiresAt: ticket.EndTime.Add(m.skew),
		service:           strings.Join(request.Ticket.SName.NameString, "@"),
		initiatorSequence: uint64(uint32(authenticator.SeqNumber)),
		authenticatorTime: authenticator.CTime, authenticatorUsec: authenticator.Cusec,
	}
	if authenticator.SubKey.KeyType != 0 || len(authenticator.SubKey.KeyValue) != 0 {
		if err := checkSessionKey(authenticator.SubKey); err != nil {
			return securityContext{}, fmt.Errorf("subkey: %w", err)
		}
		c.key = authenticator.SubKey
	}
	for _, etype := range []int32{request.Ticket.EncPart.EType, c.ticketKey.KeyType, c.key.KeyType} {
		if len(m.etypes) > 0 && !slices.Contains(m.etypes, etype) {
			return securityContext{}, fmt.Errorf("encryption type %d is not in permitted_enctypes of krb5.conf", etype)
		}
	}
	if c.mutual, err = m.parseGSSChecksumFlags(authenticator.Cksum); err != nil {
		return securityContext{}, err
	}
	// This comes last, so that only valid authenticators are remembered.
	switch m.replays.checkAndRemember(client, request.EncryptedAuthenticator.Cipher, m.now(), 2*m.skew) {
	case replaySeen:
		return securityContext{}, &auth.Failure{Reason: fmt.Errorf("replay of an authenticator of %v", client), Retriable: true}
	case replayFull:
		return securityContext{}, &auth.Failure{Reason: errors.New("the replay cache is full"), Retriable: true}
	}
	return c, nil
}

// unframeInitialToken takes the framing of RFC 2743 off an initial token:
//
//	60 <DER length> <mechanism> 01 00 <AP-REQ>
func unframeInitialToken(token []byte) ([]byte, error) {
	var raw asn1.RawValue
	if len(token) == 0 || token[0] != 0x60 {
		return nil, errors.New("not a GSSAPI initial token")
	}
	if rest, err := asn1.Unmarshal(token, &raw); err != nil || len(rest) > 0 {
		return nil, errors.New("the length of the initial token is wrong")
	}
	inner, ok := bytes.CutPrefix(raw.Bytes, mechanismOID)
	if !ok {
		return nil, errors.New("the mechanism of the initial token is not Kerberos 5")
	}
	if inner, ok = bytes.CutPrefix(inner, tokenAPReq); !ok {
		return nil, errors.New("the initial token holds no AP-REQ")
	}
	return inner, nil
}

// frameContextToken puts the framing of RFC 2743 around a context token.
func frameContextToken(id, inner []byte) []byte {
	body := slices.Concat(mechanismOID, id, inner)
	return slices.Concat([]byte{0x60}, asn1tools.MarshalLengthBytes(len(body)), body)
}

// decryptedTicket is the content of a ticket, with the key of the service that has decrypted it.
type decryptedTicket struct {
	messages.EncTicketPart
	serviceKey types.EncryptionKey
}

// decryptAndCheckTicket decrypts the ticket with one of the service's keys and checks that it is valid.
//
// The key alone proves that the ticket is for this service. One account can have several names, and the name in a ticket is
// outside its encrypted part, so a check of it would protect nothing.
func (m *Mechanism) decryptAndCheckTicket(request *messages.APReq, peer auth.Peer) (*decryptedTicket, error) {
	t := &request.Ticket
	switch {
	case request.PVNO != iana.PVNO || t.TktVNO != iana.PVNO:
		return nil, errors.New("not Kerberos 5")
	case request.APOptions.At(optionUseSessionKey) != 0:
		return nil, errors.New("user-to-user authentication is not supported")
	case keySizes[t.EncPart.EType] == 0:
		return nil, fmt.Errorf("the ticket has encryption type %d; %s", t.EncPart.EType, useAESAdvice)
	}
	plain, key, err := m.decryptTicket(t, *m.keys.Load())
	if err != nil {
		// The KDC can use a new key before WatchKeytab has seen it, and a rejection is fatal for most clients.
		if keys := m.readCurrentKeys(peer); keys != nil {
			plain, key, err = m.decryptTicket(t, keys)
		}
	}
	if err != nil {
		return nil, err
	}
	part := &decryptedTicket{serviceKey: key}
	if err := part.Unmarshal(plain); err != nil {
		return nil, errors.New("the encrypted part of the ticket is malformed")
	}
	if err := checkSessionKey(part.Key); err != nil {
		return nil, err
	}
	return part, m.checkTicketValidity(&part.EncTicketPart, peer)
}

func (m *Mechanism) decryptTicket(t *messages.Ticket, all serviceKeys) ([]byte, types.EncryptionKey, error) {
	keys := all.candidateKeys(t.EncPart.EType, t.EncPart.KVNO)
	for _, key := range keys {
		if plain, err := decrypt(t.EncPart.Cipher, key, usageTicket); err == nil {
			return plain, key, nil
		}
	}
	return nil, types.EncryptionKey{}, fmt.Errorf("none of the %d keys of %v with encryption type %d decrypts the ticket, which is for %.200q with key version %d",
		len(keys), m.service, t.EncPart.EType, t.SName.PrincipalNameString()+"@"+t.Realm, t.EncPart.KVNO)
}

func (m *Mechanism) checkTicketValidity(t *messages.EncTicketPart, peer auth.Peer) error {
	now := m.now()
	start := t.StartTime
	if start.IsZero() {
		start = t.AuthTime
	}
	switch {
	case now.Add(m.skew).Before(start), t.Flags.At(ticketInvalid) != 0:
		return &auth.Failure{Reason: fmt.Errorf("the ticket is not valid before %v", start), Retriable: true}
	case now.Add(-m.skew).After(t.EndTime):
		return fmt.Errorf("the ticket expired at %v", t.EndTime)
	case t.Flags.At(ticketAnonymous) != 0:
		return errors.New("the ticket is anonymous")
	}
	// Active Directory never sets this flag, and so leaves the check to the service.
	if t.Flags.At(ticketTransitedPolicyChecked) == 0 {
		if err := checkTransit(m.conf, t.Transited, t.CRealm, m.service.Realm); err != nil {
			return err
		}
	}
	return checkAddress(t.CAddr, peer.Address.Unmap())
}

// checkAddress rejects a client whose ticket is restricted to other addresses. Clients of Active Directory can put the NetBIOS name
// of their machine into the list. A connection does not show that name, so it restricts nothing.
func checkAddress(listed []types.HostAddress, client netip.Addr) error {
	isRestricted := false
	for _, a := range listed {
		if (a.AddrType == addrtype.IPv4 || a.AddrType == addrtype.IPv6) && bytes.Equal(a.Address, client.AsSlice()) {
			return nil
		}
		isRestricted = isRestricted || a.AddrType != addrtype.NetBios
	}
	if isRestricted {
		return fmt.Errorf("the ticket is not valid for the client address %v; behind NAT, get a ticket without addresses (kinit -A)", client)
	}
	return nil
}

// decryptAndCheckAuthenticator decrypts the authenticator with the ticket's key and checks it against the ticket.
func (m *Mechanism) decryptAndCheckAuthenticator(request *messages.APReq, ticket *messages.EncTicketPart) (*types.Authenticator, error) {
	sealed := request.EncryptedAuthenticator
	if sealed.EType != ticket.Key.KeyType {
		return nil, errors.New("the authenticator and the ticket's key have different encryption types")
	}
	plain, err := decrypt(sealed.Cipher, ticket.Key, usageAuthenticator)
	if err != nil {
		return nil, errors.New("the ticket's key does not decrypt the authenticator")
	}
	a := new(types.Authenticator)
	if err := a.Unmarshal(plain); err != nil {
		return nil, errors.New("the authenticator is malformed")
	}
	if a.CRealm != ticket.CRealm || !slices.Equal(a.CName.NameString, ticket.CName.NameString) {
		return nil, errors.New("authenticator and ticket name different clients")
	}
	if a.Cusec < 0 || a.Cusec > 999_999 {
		return nil, errors.New("the authenticator's microseconds are malformed")
	}
	sent := a.CTime.Add(time.Duration(a.Cusec) * time.Microsecond)
	if off := m.now().Sub(sent).Abs(); off > m.skew {
		return nil, fmt.Errorf("the clock of %.100q is off by %v", ticket.CName.NameString, off)
	}
	return a, nil
}

// identifyClient returns the name in a ticket and, with Options.UsesPAC, its account. The name then decides nothing, and can have any form.
func (m *Mechanism) identifyClient(ticket *decryptedTicket) (Name, auth.Principal, error) {
	name, err := clientName(&ticket.EncTicketPart)
	if !m.usesPAC {
		return name, auth.Principal{}, err
	}
	if err != nil {
		name = Name{Service: ticket.CName.PrincipalNameString(), Realm: ticket.CRealm}
	}
	account, err := principalFromPAC(&ticket.EncTicketPart, ticket.serviceKey)
	if err != nil {
		return Name{}, auth.Principal{}, fmt.Errorf("client %.200q: %w", name.String(), err)
	}
	return name, account, nil
}

// clientName returns the client's identity. It comes only from the ticket, which the KDC wrote.
func clientName(ticket *messages.EncTicketPart) (Name, error) {
	n := Name{Realm: ticket.CRealm}
	parts := ticket.CName.NameString
	if len(parts) < 1 || len(parts) > 2 {
		return Name{}, fmt.Errorf("the client's name has %d components, expected 1 or 2", len(parts))
	}
	n.Service = parts[0]
	if len(parts) == 2 {
		n.Host = parts[1]
	}
	if !isValidComponent(n.Service) || !isValidComponent(n.Realm) || (len(parts) == 2 && !isValidComponent(n.Host)) {
		return Name{}, fmt.Errorf("the client's name %.100q in realm %.100q is malformed", parts, n.Realm)
	}
	return n, nil
}

// parseGSSChecksumFlags reads the checksum field of the authenticator. In GSSAPI this field holds flags and not a checksum:
//
//	16 (4 bytes, little-endian) | hash of the channel bindings (16) | flags (4) | ...
func (m *Mechanism) parseGSSChecksumFlags(sum types.Checksum) (mutual bool, err error) {
	if sum.CksumType != checksumGSSAPI || len(sum.Checksum) < 24 || binary.LittleEndian.Uint32(sum.Checksum) != 16 {
		return false, errors.New("the authenticator's checksum is not a GSSAPI checksum")
	}
	flags := binary.LittleEndian.Uint32(sum.Checksum[20:])
	if flags&contextDCEStyle != 0 {
		return false, errors.New("DCE style contexts are not supported")
	}
	return flags&contextMutual != 0, nil
}

// buildAPRep builds the AP-REP, which proves to the client that we could read its ticket. It carries no acceptor subkey (a key
// chosen by the server), because not all clients support one.
func (c *securityContext) buildAPRep(sequence uint64) ([]byte, error) {
	part, err := asn1.Marshal(messages.EncAPRepPart{CTime: c.authenticatorTime, Cusec: c.authenticatorUsec, SequenceNumber: int64(sequence)})
	if err != nil {
		return nil, fmt.Errorf("make the AP-REP: %w", err)
	}
	sealed, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncAPRepPart), c.ticketKey, usageAPRep, 0)
	if err != nil {
		return nil, fmt.Errorf("make the AP-REP: %w", err)
	}
	response, err := asn1.Marshal(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: sealed})
	if err != nil {
		return nil, fmt.Errorf("make the AP-REP: %w", err)
	}
	return frameContextToken(tokenAPRep, asn1tools.AddASNAppTag(response, asnAppTag.APREP)), nil
}
