package kerberos

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/errorcode"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/iana/patype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// maxKeysTried limits the keys that one login shows to the KDC, which counts each wrong one towards a lockout.
const maxKeysTried = 3

// account is what a client's files held at one time. It is immutable. Its methods ask the KDC, and keep no ticket.
type account struct {
	name     types.PrincipalName
	realm    string
	conf     *Conf
	settings *config.Config
	// rotations belongs to the client, and so outlasts the account.
	rotations kdcRotations

	keys   *keytab.Keytab     // only the account's, the most likely first; nil with a ticket cache
	digest [sha256.Size]byte  // of the key table
	cached map[string]*ticket // the content of the ticket cache, by service
}

// readAccount reads krb5.conf, and the key table or the ticket cache.
func readAccount(o ClientOptions, rotations kdcRotations) (*account, error) {
	conf, err := LoadConf(o.Krb5Conf)
	if err != nil {
		return nil, err
	}
	if o.Keytab == "" {
		path := cmp.Or(o.TicketCache, os.Getenv("KRB5CCNAME"), conf.defaultTicketCache())
		return readTicketCache(conf, rotations, strings.TrimPrefix(path, "FILE:"))
	}
	data, err := ReadKeytab(o.Keytab)
	if err != nil {
		return nil, err
	}
	principal, err := conf.Qualify(o.Principal)
	if err != nil {
		return nil, err
	}
	name, err := ParseName(principal)
	if err != nil {
		return nil, err
	}
	return newKeytabAccount(conf, rotations, name, o.Keytab, data)
}

func readTicketCache(conf *Conf, rotations kdcRotations, path string) (*account, error) {
	cache, err := credentials.LoadCCache(path)
	if err != nil {
		return nil, fmt.Errorf("read the ticket cache %s (it must be a file; kinit -c FILE:PATH creates one): %w", path, err)
	}
	a := &account{name: cache.GetClientPrincipalName(), realm: cache.GetClientRealm(), conf: conf, rotations: rotations, cached: map[string]*ticket{}}
	for _, e := range cache.GetEntries() {
		t := &ticket{client: a.name, realm: a.realm, key: e.Key, replaceAt: e.EndTime, end: e.EndTime}
		if err := t.sealed.Unmarshal(e.Ticket); err != nil {
			return nil, fmt.Errorf("ticket cache %s: %w", path, err)
		}
		a.cached[t.sealed.SName.PrincipalNameString()] = t
	}
	a.settings, err = conf.clientSettings(a.realm)
	return a, err
}

func newKeytabAccount(conf *Conf, rotations kdcRotations, name Name, path string, data []byte) (*account, error) {
	table := new(keytab.Keytab)
	if err := table.Unmarshal(data); err != nil {
		return nil, fmt.Errorf("the keytab %s is malformed", path)
	}
	keys, highest := table.Entries[:0], uint32(0)
	for _, e := range table.Entries {
		if e.Principal.Realm == name.Realm && slices.Equal(e.Principal.Components, name.components()) {
			keys, highest = append(keys, e), max(highest, e.KVNO)
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("the keytab %s has no key for %v", path, name)
	}
	// The highest version comes first. A version is only a hint, because ktutil takes any number, so the keys added last follow.
	slices.Reverse(keys)
	sort.SliceStable(keys, func(i, j int) bool {
		if isHighest := keys[i].KVNO == highest; isHighest != (keys[j].KVNO == highest) {
			return isHighest
		}
		return cmp.Or(keys[i].Timestamp.Compare(keys[j].Timestamp), cmp.Compare(keys[i].KVNO, keys[j].KVNO)) > 0
	})
	table.Entries = keys
	settings, err := conf.clientSettings(name.Realm)
	if err != nil {
		return nil, err
	}
	// The KDC uses the first requested type that it has a key for. The table may lack some of those, or have only old keys of them.
	rank := map[int32]int64{}
	for _, e := range keys {
		rank[e.Key.KeyType] = max(rank[e.Key.KeyType], 1+int64(e.KVNO))
	}
	slices.SortStableFunc(settings.LibDefaults.DefaultTktEnctypeIDs, func(a, b int32) int { return cmp.Compare(rank[b], rank[a]) })
	return &account{name: types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, name.withoutRealm()), realm: name.Realm, rotations: rotations,
		conf: conf, settings: settings, keys: table, digest: sha256.Sum256(data)}, nil
}

// logIn returns a ticket-granting ticket.
func (a *account) logIn() (*ticket, error) {
	if a.keys == nil {
		if tgt := a.cached["krbtgt/"+a.realm]; tgt.isValid(time.Now()) {
			return tgt, nil
		}
		return nil, errors.New("the ticket cache has no valid ticket: run kinit")
	}
	tgt, err := a.requestTGT(nil)
	if demand, ok := errors.AsType[messages.KRBError](err); ok && demand.ErrorCode == errorcode.KDC_ERR_PREAUTH_REQUIRED {
		tgt, err = a.preauthenticate(offeredTypes(demand))
	}
	if err != nil {
		return nil, fmt.Errorf("log in to the KDC of %s as %s@%[1]s: %[3]w", a.realm, a.name.PrincipalNameString(), err)
	}
	return tgt, nil
}

// offeredTypes returns the encryption types in a KDC's demand for pre-authentication (RFC 4120 §5.2.7.5).
func offeredTypes(demand messages.KRBError) (etypes []int32) {
	var methods types.PADataSequence
	if err := methods.Unmarshal(demand.EData); err != nil {
		return nil
	}
	for _, method := range methods {
		entries, _ := method.GetETypeInfo2() // other methods have none
		for _, e := range entries {
			etypes = append(etypes, e.EType)
		}
	}
	return etypes
}

// preauthenticate tries the keys of one offered type. It tries several, because during a rotation the KDC has either the old or the
// new key.
func (a *account) preauthenticate(offered []int32) (*ticket, error) {
	for _, etype := range a.settings.LibDefaults.DefaultTktEnctypeIDs {
		var keys []types.EncryptionKey
		for _, e := range a.keys.Entries {
			isSame := func(k types.EncryptionKey) bool { return hmac.Equal(k.KeyValue, e.Key.KeyValue) }
			if e.Key.KeyType == etype && !slices.ContainsFunc(keys, isSame) {
				keys = append(keys, e.Key)
			}
		}
		if !slices.Contains(offered, etype) {
			continue
		}
		keys = keys[:min(len(keys), maxKeysTried)]
		for i, key := range keys {
			proof, err := encryptedTimestamp(key)
			if err != nil {
				return nil, err
			}
			if tgt, err := a.requestTGT(proof); !errors.Is(err, ErrKeyRejected) || i == len(keys)-1 {
				return tgt, err
			}
		}
	}
	return nil, fmt.Errorf("%w: it offers the encryption types %v; %s", ErrKeyRejected, offered, useAESAdvice)
}

func encryptedTimestamp(key types.EncryptionKey) (types.PADataSequence, error) {
	now, err := types.GetPAEncTSEncAsnMarshalled()
	if err != nil {
		return nil, err
	}
	sealed, err := crypto.GetEncryptedData(now, key, keyusage.AS_REQ_PA_ENC_TIMESTAMP, 0)
	if err != nil {
		return nil, err
	}
	der, err := sealed.Marshal()
	return types.PADataSequence{{PADataType: patype.PA_ENC_TIMESTAMP, PADataValue: der}}, err
}

// requestTGT does one AS exchange. Any key that decrypts the response is the right one, whatever its version.
func (a *account) requestTGT(proof types.PADataSequence) (*ticket, error) {
	request, err := messages.NewASReqForTGT(a.realm, a.settings, a.name)
	if err != nil {
		return nil, err
	}
	types.UnsetFlag(&request.ReqBody.KDCOptions, flags.Canonicalize) // the ticket must have the configured name
	request.PAData = append(request.PAData, proof...)
	der, err := a.askKDC(a.realm, &request)
	if err != nil {
		return nil, err
	}
	var response messages.ASRep
	if err := response.Unmarshal(der); err != nil {
		return nil, err
	}
	response.EncPart.KVNO = 0 // the library then takes any version
	for i, e := range a.keys.Entries {
		if _, err := decrypt(response.EncPart.Cipher, e.Key, keyusage.AS_REP_ENCPART); err != nil {
			continue
		}
		one := &keytab.Keytab{Entries: a.keys.Entries[i : i+1]}
		if _, err := response.Verify(a.settings, credentials.NewFromPrincipalName(a.name, a.realm).WithKeytab(one), request); err != nil {
			return nil, err
		}
		return newTicket(&response.KDCRepFields), nil
	}
	return nil, fmt.Errorf("%w: none decrypts its response, which has encryption type %d", ErrKeyRejected, response.EncPart.EType)
}
