package zkstore

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/fips140"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/base/fips"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// PasswordEncoder encrypts the passwords among the settings of a broker, in the format that Apache Kafka uses in ZooKeeper.
// Without a secret no password can be read or written. In the field comments, the default follows the semicolon.
type PasswordEncoder struct {
	Secret     string // password.encoder.secret
	OldSecret  string // password.encoder.old.secret: passwords encrypted with it are re-encrypted at startup
	KeyFactory string // password.encoder.keyfactory.algorithm; PBKDF2WithHmacSHA512
	Cipher     string // password.encoder.cipher.algorithm; AES/CBC/PKCS5Padding
	KeyLength  int    // password.encoder.key.length, in bits; 128
	Iterations int    // password.encoder.iterations; 4096
	// IsPassword reports whether a setting of a broker is a password.
	IsPassword func(key string) bool
	// IsRequired reports whether a start must stop if it cannot decrypt a password. If it is nil, none is required.
	IsRequired func(key string) bool
}

// The ciphers of Apache Kafka that are supported.
const (
	cipherCBC = "AES/CBC/PKCS5Padding"
	cipherGCM = "AES/GCM/NoPadding"
)

const (
	gcmNonceBytes        = 12
	encoderSaltBytes     = 256
	encoderMaxIterations = 100_000_000 // a znode with a higher count is damaged
)

var keyFactories = map[string]func() hash.Hash{
	"PBKDF2WITHHMACSHA1": sha1.New, "PBKDF2WITHHMACSHA224": sha256.New224, "PBKDF2WITHHMACSHA256": sha256.New,
	"PBKDF2WITHHMACSHA384": sha512.New384, "PBKDF2WITHHMACSHA512": sha512.New,
}

// cipherFromSecret derives the key from a secret.
func cipherFromSecret(secret, keyFactory string, salt []byte, iterations, keyLength int) (cipher.Block, error) {
	newHash := keyFactories[strings.ToUpper(keyFactory)]
	if newHash == nil {
		return nil, fmt.Errorf("the key factory %q is not supported", keyFactory)
	}
	if keyLength != 128 && keyLength != 192 && keyLength != 256 {
		return nil, fmt.Errorf("the key length %d is not one of AES", keyLength)
	}
	if iterations < 1 || iterations > encoderMaxIterations {
		return nil, fmt.Errorf("%d iterations are out of range", iterations)
	}
	if err := fips.Reject(keyFactory); err != nil && newHash().Size() == sha1.Size {
		return nil, err
	}
	if err := fips.CheckSalt(salt); err != nil {
		return nil, err
	}
	key, err := pbkdf2.Key(newHash, secret, salt, iterations, keyLength/8)
	if err != nil {
		return nil, err
	}
	return aes.NewCipher(key)
}

// encode encrypts a password and returns its text in ZooKeeper.
func (e *PasswordEncoder) encode(password string) (string, error) {
	if e.Secret == "" {
		return "", errNoSecret
	}
	keyFactory, algorithm := cmp.Or(e.KeyFactory, "PBKDF2WithHmacSHA512"), cmp.Or(e.Cipher, cipherCBC)
	keyLength, iterations := cmp.Or(e.KeyLength, 128), cmp.Or(e.Iterations, 4096)
	salt := make([]byte, encoderSaltBytes)
	rand.Read(salt)
	block, err := cipherFromSecret(e.Secret, keyFactory, salt, iterations, keyLength)
	if err != nil {
		return "", err
	}
	b64 := base64.StdEncoding.EncodeToString
	fields := []string{"keyFactoryAlgorithm:" + keyFactory, "cipherAlgorithm:" + algorithm, "keyLength:" + strconv.Itoa(keyLength), "salt:" + b64(salt),
		"iterations:" + strconv.Itoa(iterations), "passwordLength:" + strconv.Itoa(len(utf16.Encode([]rune(password))))}
	var encrypted, initial []byte
	switch {
	case strings.EqualFold(algorithm, cipherCBC):
		initial = make([]byte, aes.BlockSize)
		rand.Read(initial)
		padding := aes.BlockSize - len(password)%aes.BlockSize
		encrypted = append([]byte(password), slices.Repeat([]byte{byte(padding)}, padding)...)
		cipher.NewCBCEncrypter(block, initial).CryptBlocks(encrypted, encrypted)
	case strings.EqualFold(algorithm, cipherGCM):
		gcm, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return "", err
		}
		sealed := gcm.Seal(nil, nil, []byte(password), nil)
		initial, encrypted = sealed[:gcmNonceBytes], sealed[gcmNonceBytes:]
		fields = append(fields, "authenticationTagLength:128")
	default:
		return "", fmt.Errorf("the cipher %q is not supported", algorithm)
	}
	return strings.Join(append(fields, "encryptedPassword:"+b64(encrypted), "initializationVector:"+b64(initial)), ","), nil
}

var (
	errNoSecret      = errors.New("password.encoder.secret is not set")
	errOtherPassword = errors.New("it was encrypted with another secret, or is damaged")
)

// decodePassword is the reverse of encode.
func decodePassword(secret, text string) (string, error) {
	if secret == "" {
		return "", errNoSecret
	}
	fields := map[string]string{}
	for _, field := range strings.Split(text, ",") {
		name, value, _ := strings.Cut(field, ":")
		fields[name] = value
	}
	var failed error
	number := func(name string) int {
		n, err := strconv.Atoi(fields[name])
		failed = errors.Join(failed, err)
		return n
	}
	bytes := func(name string) []byte {
		b, err := base64.StdEncoding.DecodeString(fields[name])
		failed = errors.Join(failed, err)
		return b
	}
	salt := bytes("salt")
	iterations := number("iterations")
	keyLength := number("keyLength")
	length := number("passwordLength")
	encrypted, initial := bytes("encryptedPassword"), bytes("initializationVector")
	if failed != nil {
		return "", errors.New("it is not encrypted, or damaged")
	}
	block, err := cipherFromSecret(secret, fields["keyFactoryAlgorithm"], salt, iterations, keyLength)
	if err != nil {
		return "", err
	}
	var password []byte
	switch algorithm := fields["cipherAlgorithm"]; {
	case strings.EqualFold(algorithm, cipherCBC):
		if len(initial) != aes.BlockSize || len(encrypted) == 0 || len(encrypted)%aes.BlockSize != 0 {
			return "", errOtherPassword
		}
		cipher.NewCBCDecrypter(block, initial).CryptBlocks(encrypted, encrypted)
		padding := int(encrypted[len(encrypted)-1])
		if padding == 0 || padding > aes.BlockSize {
			return "", errOtherPassword
		}
		password = encrypted[:len(encrypted)-padding]
		for _, b := range encrypted[len(password):] {
			if int(b) != padding {
				return "", errOtherPassword
			}
		}
	case strings.EqualFold(algorithm, cipherGCM):
		if len(initial) == 0 {
			return "", errOtherPassword
		}
		// The rules of FIPS 140-3 for nonces apply only to encryption.
		var gcm cipher.AEAD
		fips140.WithoutEnforcement(func() { gcm, err = cipher.NewGCMWithNonceSize(block, len(initial)) })
		if err != nil {
			return "", err
		}
		if password, err = gcm.Open(nil, initial, encrypted, nil); err != nil {
			return "", errOtherPassword
		}
	default:
		return "", fmt.Errorf("the cipher %q is not supported", algorithm)
	}
	// CBC is not authenticated, so a wrong secret shows only as bad padding or invalid text.
	if !utf8.Valid(password) || len(utf16.Encode([]rune(string(password)))) != length {
		return "", errOtherPassword
	}
	return string(password), nil
}

// decodeAll returns settings with their passwords decrypted. It leaves out those that cannot be decrypted, and calls
// failed for each.
func (e *PasswordEncoder) decodeAll(config map[string]string, failed func(key string, err error)) map[string]string {
	if e.IsPassword == nil {
		return config
	}
	plain := maps.Clone(config)
	for key, text := range config {
		if !e.IsPassword(key) {
			continue
		}
		password, err := decodePassword(e.Secret, text)
		if err != nil {
			failed(key, err)
			delete(plain, key)
			continue
		}
		plain[key] = password
	}
	return plain
}

// decryptPasswords decrypts the passwords in config, if path is the znode with this broker's own settings.
func (s *Store) decryptPasswords(path string, config map[string]string) map[string]string {
	if path != s.ownConfigPath() {
		return config
	}
	return s.opts.Passwords.decodeAll(config, func(key string, err error) {
		s.logger.Error("a password in ZooKeeper is ignored", "key", key, "err", err)
	})
}

// checkRequiredPasswords returns an error if a required password cannot be decrypted. The value in the broker's file would take its
// place, and that one may have been revoked.
func (s *Store) checkRequiredPasswords() error {
	e := &s.opts.Passwords
	if e.IsRequired == nil {
		return nil
	}
	path := configPath + "/" + s.ownConfigPath()
	data, _, err := s.session.get(path)
	if err != nil || len(data) == 0 {
		return err
	}
	var node configNode
	if err := decode(path, data, &node); err != nil {
		return err
	}
	var errs []error
	e.decodeAll(node.Config, func(key string, cause error) {
		if e.IsRequired(key) {
			errs = append(errs, fmt.Errorf("cannot decrypt %s in the znode %s: %w. Put the former password.encoder.secret back, "+
				"or store the value again with Apache Kafka's kafka-configs.sh --zookeeper", key, path, cause))
		}
	})
	return errors.Join(errs...)
}

// encryptPasswords encrypts the passwords in config, if path is the znode with this broker's own settings.
func (s *Store) encryptPasswords(path string, config map[string]string) (map[string]string, error) {
	e := &s.opts.Passwords
	if e.IsPassword == nil || path != s.ownConfigPath() {
		return config, nil
	}
	encoded := maps.Clone(config)
	for key, password := range config {
		if !e.IsPassword(key) {
			continue
		}
		text, err := e.encode(password)
		if err != nil {
			return nil, fmt.Errorf("encrypt %s: %w", key, err)
		}
		encoded[key] = text
	}
	return encoded, nil
}

// ownConfigPath returns the path below /config of the znode with this broker's settings. This broker can read the passwords
// in that znode only, because each broker may have a secret of its own.
func (s *Store) ownConfigPath() string { return "brokers/" + strconv.Itoa(int(s.opts.NodeID)) }

// checkPasswordStorable returns an error if a setting is a password that cannot be stored.
func (s *Store) checkPasswordStorable(r metadata.ConfigResource, key string) error {
	e := &s.opts.Passwords
	if r.Type != metadata.BrokerResource || e.IsPassword == nil || !e.IsPassword(key) {
		return nil
	}
	if path, _ := configPathOf(r); path != s.ownConfigPath() {
		return protocol.Errorf(protocol.ErrInvalidRequest, "Only broker %s can store its password %s.", r.Name, key)
	}
	if e.Secret == "" {
		return protocol.Errorf(protocol.ErrInvalidRequest, "%s cannot be stored: password.encoder.secret is not set.", key)
	}
	return nil
}

// reencryptPasswords encrypts this broker's passwords with the new secret, where they still use the old one.
func (s *Store) reencryptPasswords() error {
	e := &s.opts.Passwords
	if e.OldSecret == "" || e.IsPassword == nil {
		return nil
	}
	path := configPath + "/" + s.ownConfigPath()
	for range maxAttempts {
		data, stat, err := s.session.get(path)
		if err != nil || len(data) == 0 {
			return err
		}
		var node configNode
		if err := decode(path, data, &node); err != nil {
			return err
		}
		renewed := 0
		for key, text := range node.Config {
			if !e.IsPassword(key) {
				continue
			}
			password, err := decodePassword(e.OldSecret, text)
			if err != nil {
				continue // already encrypted with the new secret
			}
			if node.Config[key], err = e.encode(password); err != nil {
				return fmt.Errorf("encrypt %s, which has the old secret: %w", key, err)
			}
			renewed++
		}
		if renewed == 0 {
			return nil
		}
		_, err = s.session.multi(s.put(path, encode(&node), stat), s.notification(path))
		switch {
		case errors.Is(err, zk.ErrBadVersion), errors.Is(err, errUnknown): // read the znode again and retry
		case err != nil:
			return err
		default:
			s.logger.Info("passwords have been encrypted with the new secret", "passwords", renewed)
			return nil
		}
	}
	return errTooManyAttempts(path)
}
