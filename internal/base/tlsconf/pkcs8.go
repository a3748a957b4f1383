package tlsconf

import (
	"crypto/pbkdf2"
	"crypto/sha1" //nolint:gosec // RFC 8018's default, still written by older tools
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"hash"
	"sync"

	"github.com/youmark/pkcs8"
)

// pbkdf2Params replaces the library's PBKDF2, which doesn't support SHA-384, SHA-512 or an explicit key length.
type pbkdf2Params struct {
	Salt       []byte
	Iterations int
	KeyLength  int                      `asn1:"optional"`
	PRF        pkix.AlgorithmIdentifier `asn1:"optional"`
}

// maxIterations keeps a damaged key file from blocking a connection for long.
const maxIterations = 10_000_000

// DeriveKey implements pkcs8.KDFParameters.
func (p *pbkdf2Params) DeriveKey(password []byte, size int) ([]byte, error) {
	if p.Iterations < 1 || p.Iterations > maxIterations {
		return nil, fmt.Errorf("derive the key: %d iterations", p.Iterations)
	}
	for last, h := range map[int]func() hash.Hash{7: sha1.New, 9: sha256.New, 10: sha512.New384, 11: sha512.New} {
		if id := p.PRF.Algorithm; id.Equal(asn1.ObjectIdentifier{1, 2, 840, 113549, 2, last}) || len(id) == 0 && last == 7 {
			return pbkdf2.Key(h, string(password), p.Salt, p.Iterations, size)
		}
	}
	return nil, fmt.Errorf("derive the key: hash %v is not known", p.PRF.Algorithm)
}

var registerPBKDF2 = sync.OnceFunc(func() {
	pkcs8.RegisterKDF(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 12}, func() pkcs8.KDFParameters { return new(pbkdf2Params) })
})

// decryptPKCS8 reads a key that is encrypted by AES or 3DES.
func decryptPKCS8(der []byte, password string) (key any, err error) {
	defer func() {
		if p := recover(); p != nil { // the library doesn't check the lengths that it hands to the cipher
			err = fmt.Errorf("the key is damaged: %v", p)
		}
	}()
	registerPBKDF2()
	return pkcs8.ParsePKCS8PrivateKey(der, []byte(password))
}
