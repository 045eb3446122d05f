package metadata

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
)

// The secrets of the metadata are the keys of topics, the SCRAM credentials, the mirrors, and the values of all dynamic broker settings. In a
// cluster with a key, each is stored as a [SealedRecord]. An image keeps that record for snapshots, and applies its content too.
//
// An image is locked if its node lacks the operator's key. It then keeps the sealed records without opening them. So a node can
// replay entries from before a rotation, whose key is gone, and a quorum can be recovered without any key. A locked image must
// not be served.

// The purposes for which ciphers derive their keys. They are part of the disk format.
const (
	secretsPurpose = "metadata"
	recordsPurpose = "records"
)

// SecretID names a secret. It is stored in clear.
type SecretID struct {
	Type  RecordType // of the record that sets the secret
	Owner string     // a topic id, a user or a broker
	Name  string     // a mechanism or a setting
}

// secretOf returns the secret that a record sets or removes, or the zero id.
func secretOf(r Record) (id SecretID, sets bool) {
	switch r := r.(type) {
	case *TopicKeysRecord:
		return SecretID{Type: typeTopicKeys, Owner: r.TopicID.String()}, true
	case *ObjectKeyRecord:
		return SecretID{Type: typeObjectKey, Owner: r.TopicID.String()}, true
	case *ScramCredentialRecord:
		return SecretID{Type: typeScram, Owner: r.User, Name: strconv.Itoa(int(r.Mechanism))}, true
	case *RemoveScramCredentialRecord:
		return SecretID{Type: typeScram, Owner: r.User, Name: strconv.Itoa(int(r.Mechanism))}, false
	case *MirrorRecord:
		return SecretID{Type: typeMirror, Owner: r.Name}, true
	case *RemoveMirrorRecord:
		return SecretID{Type: typeMirror, Owner: r.Name}, false
	case *ConfigRecord:
		if r.Resource.Type == BrokerResource {
			return SecretID{Type: typeConfig, Owner: r.Resource.Name, Name: r.Name}, r.Value != nil
		}
	}
	return SecretID{}, false
}

// EmptyImageWith returns an empty image whose successors open their secrets with the keys that source knows.
func EmptyImageWith(source *keys.Source) *Image {
	m := EmptyImage()
	m.operatorKeys = source
	return m
}

// OperatorKey returns the id of the operator's key that the cluster uses, or "" if it has none.
func (m *Image) OperatorKey() string {
	if m.wrappedKey == nil {
		return ""
	}
	return keys.IDOf(m.wrappedKey).String()
}

// CheckUnlocked returns an error for the operator if this node lacks the cluster's key.
func (m *Image) CheckUnlocked() error {
	if m.wrappedKey == nil || m.secrets != nil {
		return nil
	}
	return m.lockedError(m.operatorKeys)
}

// CheckOpensWith returns the error of [Image.CheckUnlocked] for a node that starts with the keys that source knows.
func (m *Image) CheckOpensWith(source *keys.Source) error {
	if m.wrappedKey == nil {
		return nil
	}
	if _, err := source.Known().Unwrap(secretsPurpose, m.wrappedKey); err != nil {
		return m.lockedError(source)
	}
	return nil
}

func (m *Image) lockedError(source *keys.Source) error {
	if source == nil {
		return fmt.Errorf("the cluster is encrypted with the key %s, and this node has no key: "+
			"set barnabas.encryption.key.file or barnabas.encryption.key.command", m.OperatorKey())
	}
	return fmt.Errorf("the cluster is encrypted with the key %s, and this node has only %s: add the key to its key file or to the output of its key command",
		m.OperatorKey(), strings.Join(source.Known().IDs(), ", "))
}

// SealSecrets replaces each record that sets a secret with its sealed form, if the cluster has a key. The image must not be locked.
func (m *Image) SealSecrets(records []Record) {
	if m.wrappedKey == nil {
		return
	}
	for i, r := range records {
		if _, sets := secretOf(r); sets {
			records[i] = seal(m.secrets, r)
		}
	}
}

func seal(c *keys.Cipher, r Record) *SealedRecord {
	id, _ := secretOf(r)
	return &SealedRecord{ID: id, Box: c.Seal(nil, AppendRecord(nil, r), nil)}
}

// RotationRecords returns the records that move the cluster to an operator's key, or give it its first one. They replace the key
// for secrets too, so that the new operator's key opens no older entry. The records in newSecrets are sealed with the
// others. The image must not be locked.
func (m *Image) RotationRecords(operatorKey, secretsKey keys.Key, newSecrets ...Record) []Record {
	records := []Record{&SecretsKeyRecord{Wrapped: operatorKey.Wrap(secretsPurpose, secretsKey)}}
	c := keys.NewCipher(secretsPurpose, secretsKey)
	add := func(r Record) bool {
		if _, sets := secretOf(r); sets {
			records = append(records, seal(c, r))
		}
		return true
	}
	m.configRecords(add)
	m.securityRecords(add)
	topics := slices.Collect(m.Topics())
	for _, d := range m.SortedDeletedTopics() {
		topics = append(topics, d.Topic)
	}
	for _, t := range topics {
		if t.IsEncrypted() {
			add(&TopicKeysRecord{TopicID: t.ID, Keys: t.Cipher.Ring(), SealedOnly: t.SealedOnly})
		}
		if t.ObjectKey != nil {
			add(&ObjectKeyRecord{TopicID: t.ID, Key: *t.ObjectKey})
		}
	}
	for _, r := range newSecrets {
		add(r)
	}
	return records
}

func (m *Image) sealedRecords(yield func(Record) bool) bool {
	if m.wrappedKey != nil && !yield(&SecretsKeyRecord{Wrapped: m.wrappedKey}) {
		return false
	}
	sorted := slices.SortedFunc(m.sealed.all(), func(a, b *SealedRecord) int {
		return cmp.Or(cmp.Compare(a.ID.Type, b.ID.Type), strings.Compare(a.ID.Owner, b.ID.Owner), strings.Compare(a.ID.Name, b.ID.Name))
	})
	for _, r := range sorted {
		if !yield(new(*r)) {
			return false
		}
	}
	return true
}

func (d *Draft) setSecretsKey(r *SecretsKeyRecord) error {
	d.next.wrappedKey, d.next.secrets = r.Wrapped, nil
	key, err := d.next.operatorKeys.Known().Unwrap(secretsPurpose, r.Wrapped)
	if _, isLocked := errors.AsType[*keys.UnknownKeyError](err); isLocked {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: key for secrets: %w", ErrRecordDoesNotFit, err)
	}
	d.next.secrets = keys.NewCipher(secretsPurpose, key)
	return nil
}

func (d *Draft) applySealed(r *SealedRecord) error {
	if d.next.wrappedKey == nil || r.ID.Type == typeNoOp {
		return fmt.Errorf("%w: a secret without a key or a type", ErrRecordDoesNotFit)
	}
	if d.next.secrets != nil {
		if err := d.openAndApply(r); err != nil {
			return fmt.Errorf("%w: secret %v: %w", ErrRecordDoesNotFit, r.ID, err)
		}
	}
	putEntry(&d.next.sealed, new(*r), d.token)
	return nil
}

func (d *Draft) openAndApply(r *SealedRecord) error {
	content, err := d.next.secrets.Open(slices.Clone(r.Box), nil)
	if err != nil {
		return err
	}
	opened, _, err := ParseRecord(content)
	if err != nil {
		return err
	}
	if id, _ := secretOf(opened); id != r.ID {
		return keys.ErrNotAuthentic
	}
	if err := d.checkLevel(opened); err != nil {
		return err
	}
	switch opened := opened.(type) {
	case *TopicKeysRecord:
		return d.setTopicKeys(opened)
	case *ObjectKeyRecord:
		return d.setObjectKey(opened)
	case *ScramCredentialRecord:
		if old := d.next.ScramCredential(opened.User, opened.Mechanism); old != nil && old.equal(&opened.ScramCredential) {
			return nil // a rotation is no change of the password, which would end the user's sessions
		}
	}
	return d.Apply(opened)
}

func (d *Draft) setTopicKeys(r *TopicKeysRecord) error {
	t := d.keyOwner(r.TopicID)
	if t == nil || len(r.Keys) == 0 {
		return errors.New("it has no topic or no key")
	}
	if t.IsEncrypted() {
		old := t.Cipher.Ring()
		added := len(r.Keys) - len(old)
		if added < 0 || !slices.Equal(r.Keys[added:].IDs(), old.IDs()) {
			return errors.New("the topic would lose a key")
		}
		if added == 0 {
			return nil
		}
	}
	t = d.writableKeyOwner(r.TopicID)
	t.Cipher, t.SealedOnly = keys.NewCipher(recordsPurpose, r.Keys...), r.SealedOnly
	return nil
}
