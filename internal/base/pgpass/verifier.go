package pgpass

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

// Verifies reports whether pg_authid's verifier is known to be of a user's password. It may miss one that isn't IsPlain.
func Verifies(verifier, user, password string) bool {
	// SCRAM-SHA-256$ITERATIONS:SALT$STORED_KEY:SERVER_KEY (RFC 5803)
	parts := strings.FieldsFunc(verifier, func(r rune) bool { return r == '$' || r == ':' })
	if len(parts) != 5 {
		return verifier == fmt.Sprintf("md5%x", md5.Sum([]byte(password+user)))
	}
	iterations, err1 := strconv.Atoi(parts[1])
	salt, err2 := base64.StdEncoding.DecodeString(parts[2])
	made, err3 := scram(password, salt, iterations)
	return err1 == nil && err2 == nil && err3 == nil && made == verifier
}

// IsPlain reports whether a password is ASCII. PostgreSQL normalizes others before it hashes them, which this package can't.
func IsPlain(password string) bool {
	return !strings.ContainsFunc(password, func(r rune) bool { return r > unicode.MaxASCII })
}

// Verifier returns what ALTER ROLE accepts in the place of a password that IsPlain, so that no log can get the password.
func Verifier(password string) (string, error) {
	return scram(password, []byte(rand.Text()[:16]), 4096)
}

func scram(password string, salt []byte, iterations int) (string, error) {
	salted, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("hash a password: %w", err)
	}
	key := func(name string) []byte {
		mac := hmac.New(sha256.New, salted)
		mac.Write([]byte(name))
		return mac.Sum(nil)
	}
	stored, text := sha256.Sum256(key("Client Key")), base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", iterations, text(salt), text(stored[:]), text(key("Server Key"))), nil
}
