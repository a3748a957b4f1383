package tlsconf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
)

var (
	errEncrypted = errors.New("the key is encrypted, and no password is given")
	errPassword  = errors.New("the password doesn't decrypt the key")
)

// Pair reads a certificate and its key, which may be in the same file: then key is empty. The
// password counts for an encrypted key only, in either of the forms that OpenSSL writes.
func Pair(cert, key, password string) (tls.Certificate, error) {
	key = cmp.Or(key, cert)
	chain, err := os.ReadFile(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate: %w", err)
	}
	secret := chain // one file is read once, since it may be replaced meanwhile
	if key != cert {
		if secret, err = os.ReadFile(key); err != nil {
			return tls.Certificate{}, fmt.Errorf("key of certificate %s: %w", cert, err)
		}
	}
	if secret, err = opened(secret, password); err != nil {
		return tls.Certificate{}, fmt.Errorf("key %s: %w", key, err)
	}
	pair, err := tls.X509KeyPair(chain, secret)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("certificate %s with key %s: %w", cert, key, err)
	}
	return pair, nil
}

// PairOf is Pair for the contents of the files.
func PairOf(chain, key []byte, password string) (tls.Certificate, error) {
	key, err := opened(key, password)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, key)
}

// opened returns the decrypted key. An unencrypted key is returned unchanged.
func opened(content []byte, password string) ([]byte, error) {
	for rest := content; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return content, nil
		}
		old := x509.IsEncryptedPEMBlock(block) //lint:ignore SA1019 OpenSSL's traditional form: who has such a key wants it read
		if !old && block.Type != "ENCRYPTED PRIVATE KEY" {
			continue
		}
		if password == "" {
			return nil, errEncrypted
		}
		if old {
			der, err := x509.DecryptPEMBlock(block, []byte(password)) //lint:ignore SA1019 as above
			if err != nil {
				return nil, fmt.Errorf("%w: %w", errPassword, err)
			}
			// One wrong password in 256 leaves a valid padding.
			if after, err := asn1.Unmarshal(der, new([]asn1.RawValue)); err != nil || len(after) > 0 {
				return nil, errPassword
			}
			return pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: der}), nil
		}
		parsed, err := decryptPKCS8(block.Bytes, password)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errPassword, err)
		}
		der, err := x509.MarshalPKCS8PrivateKey(parsed)
		if err != nil {
			return nil, fmt.Errorf("read the decrypted key: %w", err)
		}
		return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
	}
}

// Authorities reads the CA certificates from a file.
func Authorities(file string) (*x509.CertPool, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("tls authority: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(content) {
		return nil, fmt.Errorf("tls authority %s: no certificate in it", file)
	}
	return pool, nil
}
