package facts

import (
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Broker is the response of one broker.
type Broker struct {
	Summary
	Weaknesses []config.Weakness
	// These lists grow with the cluster, so a tool fills them in from methods of their own.
	UnusedACLs []UnusedACL `json:"-"`
	Passwords  []Password  `json:"-"`
	UserUses   []UserUse   `json:"-"`
	// UseKnownSince is when the broker began to record the use of ACLs and users. It is zero if the broker forgets that at a restart.
	UseKnownSince time.Time `json:",omitzero"`
	// KeepsPasswordTimes is false if ZooKeeper or controllers of Apache Kafka keep the metadata.
	KeepsPasswordTimes bool
	CannotEncrypt      bool // the metadata store keeps no keys, so a broker with a key would not start
	TopicCount         int  // includes the topics that the user may not describe

	HidesTokenSecrets bool // barnabas.delegation.token.hide.hmac
	// Tokens has the delegation tokens of super users, and then those that a user has created for another. It has at most
	// MaxTokenEntries entries, and TokensLeftOut counts the others.
	Tokens         []Tokens
	TokensLeftOut  int
	Mirrors        []Mirror
	HasObjectStore bool
	TrustedProxies []string // barnabas.http.trusted.proxies
}

// MaxTokenEntries bounds [Broker.Tokens].
const MaxTokenEntries = 200

// Tokens counts the delegation tokens that one principal has created for one owner. Long names are cut.
type Tokens struct {
	Owner, Requester string
	OfSuperUser      bool
	Count            int
}

// Mirror is a mirror that copies from another cluster.
type Mirror struct {
	Name, From string
	CopiesACLs bool
}

// Summary is the part of a response that a report shows as it is.
type Summary struct {
	ID            int32       `json:"id"`
	Version       string      `json:"version"`
	Started       time.Time   `json:"started"`
	FIPS          string      `json:"fips,omitempty"`
	Strict        bool        `json:"strict"`
	AuditLog      bool        `json:"auditLog"`
	EncryptionKey bool        `json:"encryptionKey"`
	Authorizer    *Authorizer `json:"authorizer"` // nil if the broker has none
	Listeners     []Listener  `json:"listeners"`
}

// Authorizer is [acl.Options] in a form for JSON.
type Authorizer struct {
	SuperUsers         []string            `json:"superUsers"` // sorted
	Groups             map[string][]string `json:"groups"`     // the sorted members of each group
	AllowEveryone      bool                `json:"allowEveryoneIfNoACLFound"`
	DryRun             bool                `json:"dryRun"`
	ProtectedTopics    []string            `json:"protectedTopics"`
	AuditTopic         string              `json:"auditTopic,omitempty"`
	BrokersProveSecret bool                `json:"brokersProveSecret"`
}

// Listener is an open listener of any protocol.
type Listener struct {
	Name         string        `json:"name"`
	Kind         string        `json:"kind"` // Kafka, controller or HTTP
	Address      string        `json:"address"`
	Encryption   string        `json:"encryption"` // "none", or the versions of TLS
	Logins       []string      `json:"logins"`     // each way to get in
	Certificates []Certificate `json:"certificates,omitempty"`
	Revoked      bool          `json:"revoked,omitempty"` // a revocation list has the listener's own certificate

	GroupsFrom      []string         `json:"groupsFrom,omitempty"`      // the sources of the groups of its logins, such as auth.FromLDAP
	AllowsAnonymous bool             `json:"allowsAnonymous,omitempty"` // it serves a client that has no credentials and no certificate
	RevocationLists []RevocationList `json:"revocationLists,omitempty"` // the valid ones that its files have now

	// RejectsOtherMachines is true if other machines are not served, even if they reach Address.
	RejectsOtherMachines bool `json:"rejectsOtherMachines,omitempty"`
	// WithoutDirectoryGroups describes the logins on which a Deny for a directory's group has no effect, if the broker has a directory.
	WithoutDirectoryGroups []string `json:"withoutDirectoryGroups,omitempty"`
	// IsTied is barnabas.ldap.lookup.enable, with which POSIX primary groups count.
	IsTied bool `json:"tied,omitempty"`
}

// RevocationList is a list of revoked certificates.
type RevocationList struct {
	File       string    `json:"file"`
	Issuer     string    `json:"issuer"`
	NextUpdate time.Time `json:"nextUpdate,omitzero"` // zero if the list names none
}

// Certificate is a certificate that a listener presents or trusts.
type Certificate struct {
	Role     string    `json:"role"` // key, chain or trusted
	Subject  string    `json:"subject"`
	NotAfter time.Time `json:"notAfter"`
	File     string    `json:"file,omitempty"` // empty if the store is the value of a setting
}

// Password says that a user has a password for a mechanism.
type Password struct {
	User      string    `json:"user"`
	Mechanism string    `json:"mechanism"`
	Set       time.Time `json:"set,omitzero"` // zero if the time is unknown
	// OldExpires is when the user's old password expires. It is zero if no old password is valid.
	OldExpires time.Time `json:"oldExpires,omitzero"`
}

// UnusedACL is an ACL that has decided no request on a broker since the broker's start.
type UnusedACL struct {
	acl.Binding
	// Since is the end of the last run that has used the ACL, or when the broker first saw the ACL. It is zero if the broker forgets
	// that at a restart.
	Since time.Time `json:",omitzero"`
}

// UserUse is what a broker knows about the logins of a user that has or had a password.
type UserUse struct {
	User        string    `json:"user"`
	KnownSince  time.Time `json:"knownSince"`
	LastLogin   time.Time `json:"lastLogin,omitzero"`
	LastSeen    time.Time `json:"lastSeen,omitzero"` // with a login or an open connection
	Deleted     time.Time `json:"deleted,omitzero"`  // when it lost its last password
	Connections int       `json:"connections"`
}

// Add adds what another broker knows about the user. A time without logins is known only if all brokers know it.
func (u *UserUse) Add(other UserUse) {
	u.User, u.Connections = other.User, u.Connections+other.Connections
	for _, pair := range [][2]*time.Time{{&u.KnownSince, &other.KnownSince}, {&u.LastLogin, &other.LastLogin},
		{&u.LastSeen, &other.LastSeen}, {&u.Deleted, &other.Deleted}} {
		if pair[1].After(*pair[0]) {
			*pair[0] = *pair[1]
		}
	}
}
