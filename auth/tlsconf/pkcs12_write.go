package tlsconf

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
)

// pkcs12Iterations is what keytool and openssl use today.
const pkcs12Iterations = 10_000

var (
	oidHMACSHA256 = asn1.ObjectIdentifier{1, 2, 840, 113549, 2, 9}
	oidSHA256     = asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 2, 1}
	oidAES256CBC  = asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 1, 42}
	oidAnyUsage   = asn1.ObjectIdentifier{2, 5, 29, 37, 0}
)

// PKCS12 returns the key with its chain as a key store that Java (8u301 and later) and OpenSSL 1.1 and later can read. The
// key is encrypted with AES-256, the certificates are not encrypted, and a SHA-256 MAC covers everything.
func (p PEMPair) PKCS12(alias, password string) ([]byte, error) {
	content, err := parsePEM(p.Joined(), Passwords{})
	if err != nil {
		return nil, err
	}
	if len(content.keys) != 1 || len(content.certs) == 0 {
		return nil, errors.New("expected exactly one key with its certificates")
	}
	chain, err := content.chain()
	if err != nil {
		return nil, err
	}
	shrouded, err := encryptPKCS8(content.keys[0], password)
	if err != nil {
		return nil, err
	}
	id := sha256.Sum256(chain[0].Raw)
	attributes := []bagAttribute{friendlyName(alias), {oidLocalKeyID, asn1Set(marshalDER(id[:20]))}}
	certs := []safeBag{certBag(chain[0].Raw, attributes)}
	for _, c := range chain[1:] {
		certs = append(certs, certBag(c.Raw, nil))
	}
	return sealPKCS12(password, []safeBag{{oidShroudedKeyBag, explicitTag(shrouded), attributes}}, certs)
}

// TruststorePKCS12 converts a single PEM certificate to a PKCS#12 trust store that Java can read.
func TruststorePKCS12(certificates []byte, alias, password string) ([]byte, error) {
	content, err := parsePEM(certificates, Passwords{})
	if err != nil {
		return nil, err
	}
	if len(content.certs) != 1 || len(content.keys) != 0 {
		return nil, errors.New("not one certificate")
	}
	chain, err := content.chain()
	if err != nil {
		return nil, err
	}
	return sealPKCS12(password, []safeBag{trustedBag(chain[0].Raw, alias)})
}

// marshalDER returns the DER encoding of v. It panics on an error, which cannot occur for the values that this package passes.
func marshalDER(v any) []byte {
	b, err := asn1.Marshal(v)
	if err != nil {
		panic("tlsconf: " + err.Error())
	}
	return b
}

func explicitTag(b []byte) asn1.RawValue {
	return asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: b}
}

func asn1Set(b []byte) asn1.RawValue {
	return asn1.RawValue{Tag: asn1.TagSet, IsCompound: true, Bytes: b}
}

func friendlyName(alias string) bagAttribute {
	return bagAttribute{oidFriendlyName, asn1Set(marshalDER(asn1.RawValue{Tag: asn1.TagBMPString, Bytes: utf16Password(alias)}))}
}

func certBag(raw []byte, attributes []bagAttribute) safeBag {
	return safeBag{ID: oidCertBag, Value: explicitTag(marshalDER(struct {
		Type asn1.ObjectIdentifier
		Data []byte `asn1:"explicit,tag:0"`
	}{oidX509Certificate, raw})), Attributes: attributes}
}

// trustedBag holds a certificate that Java trusts.
func trustedBag(raw []byte, alias string) safeBag {
	return certBag(raw, []bagAttribute{friendlyName(alias), {oidTrustedKeyUsage, asn1Set(marshalDER(oidAnyUsage))}})
}

// algorithmIdentifier names an algorithm with its parameters.
func algorithmIdentifier(id asn1.ObjectIdentifier, parameters any) pkix.AlgorithmIdentifier {
	return pkix.AlgorithmIdentifier{Algorithm: id, Parameters: asn1.RawValue{FullBytes: marshalDER(parameters)}}
}

// encryptPKCS8 is PBES2 with PBKDF2, HMAC-SHA-256 and AES-256 in CBC.
func encryptPKCS8(key []byte, password string) ([]byte, error) {
	salt, iv := make([]byte, 16), make([]byte, aes.BlockSize)
	rand.Read(salt)
	rand.Read(iv)
	secret, err := pbkdf2.Key(sha256.New, password, salt, pkcs12Iterations, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	padding := aes.BlockSize - len(key)%aes.BlockSize
	data := append(bytes.Clone(key), bytes.Repeat([]byte{byte(padding)}, padding)...)
	cipher.NewCBCEncrypter(block, iv).CryptBlocks(data, data)
	kdf := pbkdf2Parameters{Salt: salt, Iterations: pkcs12Iterations, KeySize: 32, PRF: algorithmIdentifier(oidHMACSHA256, asn1.NullRawValue)}
	return marshalDER(encryptedPrivateKeyInfo{algorithmIdentifier(oidPBES2,
		pbes2Parameters{algorithmIdentifier(oidPBKDF2, kdf), algorithmIdentifier(oidAES256CBC, iv)}), data}), nil
}

// sealPKCS12 puts contents into a store with a MAC.
func sealPKCS12(password string, contents ...[]safeBag) ([]byte, error) {
	data := func(b []byte) contentInfo { return contentInfo{oidData, explicitTag(marshalDER(b))} }
	var list []contentInfo
	for _, c := range contents {
		list = append(list, data(marshalDER(c)))
	}
	safe := marshalDER(list)
	mac := macData{Salt: make([]byte, 20), Iterations: pkcs12Iterations}
	rand.Read(mac.Salt)
	key, err := pkcs12Derive(sha256.New, 3, password, mac.Salt, pkcs12Iterations, sha256.Size)
	if err != nil {
		return nil, err
	}
	h := hmac.New(sha256.New, key)
	h.Write(safe)
	mac.Digest.Algorithm, mac.Digest.Digest = algorithmIdentifier(oidSHA256, asn1.NullRawValue), h.Sum(nil)
	return marshalDER(pfx{Version: 3, AuthSafe: data(safe), MAC: mac}), nil
}
