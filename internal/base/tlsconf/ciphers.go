package tlsconf

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// suite is a TLS 1.2 cipher suite, with its OpenSSL name and the keywords that select it. A weak suite is selected only
// by its name. A keyword with a plus never excludes the suite: to OpenSSL, RSA is a key exchange, and GCM uses no SHA.
type suite struct {
	name  string
	id    uint16
	words string
	weak  bool
}

// suites returns all suites that Go supports.
func suites() []suite {
	const (
		ecdsa = " ALL DEFAULT HIGH ECDH ECDHE EECDH kECDHE kEECDH aECDSA ECDSA AES FIPS "
		rsa   = " ALL DEFAULT HIGH ECDH ECDHE EECDH kECDHE kEECDH aRSA +RSA AES FIPS "
	)
	return []suite{
		{"ECDHE-ECDSA-AES128-GCM-SHA256", tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, ecdsa + "AES128 AESGCM +SHA256 TLSv1.2 ", false},
		{"ECDHE-ECDSA-AES256-GCM-SHA384", tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, ecdsa + "AES256 AESGCM +SHA384 TLSv1.2 ", false},
		{
			"ECDHE-ECDSA-CHACHA20-POLY1305",
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, strings.Replace(ecdsa, " AES FIPS ", " CHACHA20 TLSv1.2 ", 1), false,
		},
		{"ECDHE-ECDSA-AES128-SHA", tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, ecdsa + "AES128 CBC SHA SHA1 TLSv1 TLSv1.0 ", false},
		{"ECDHE-ECDSA-AES256-SHA", tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA, ecdsa + "AES256 CBC SHA SHA1 TLSv1 TLSv1.0 ", false},
		{"ECDHE-RSA-AES128-GCM-SHA256", tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, rsa + "AES128 AESGCM +SHA256 TLSv1.2 ", false},
		{"ECDHE-RSA-AES256-GCM-SHA384", tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, rsa + "AES256 AESGCM +SHA384 TLSv1.2 ", false},
		{
			"ECDHE-RSA-CHACHA20-POLY1305",
			tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, strings.Replace(rsa, " AES FIPS ", " CHACHA20 TLSv1.2 ", 1), false,
		},
		{"ECDHE-RSA-AES128-SHA", tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, rsa + "AES128 CBC SHA SHA1 TLSv1 TLSv1.0 ", false},
		{"ECDHE-RSA-AES256-SHA", tls.TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA, rsa + "AES256 CBC SHA SHA1 TLSv1 TLSv1.0 ", false},
		{"ECDHE-ECDSA-AES128-SHA256", tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256, ecdsa + "AES128 CBC SHA256 TLSv1.2 ", true},
		{"ECDHE-RSA-AES128-SHA256", tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256, rsa + "AES128 CBC SHA256 TLSv1.2 ", true},
		{"AES128-GCM-SHA256", tls.TLS_RSA_WITH_AES_128_GCM_SHA256, " RSA kRSA aRSA AES AES128 AESGCM +SHA256 TLSv1.2 ", true},
		{"AES256-GCM-SHA384", tls.TLS_RSA_WITH_AES_256_GCM_SHA384, " RSA kRSA aRSA AES AES256 AESGCM +SHA384 TLSv1.2 ", true},
		{"AES128-SHA256", tls.TLS_RSA_WITH_AES_128_CBC_SHA256, " RSA kRSA aRSA AES AES128 CBC SHA256 TLSv1.2 ", true},
		{"AES128-SHA", tls.TLS_RSA_WITH_AES_128_CBC_SHA, " RSA kRSA aRSA AES AES128 CBC SHA SHA1 ", true},
		{"AES256-SHA", tls.TLS_RSA_WITH_AES_256_CBC_SHA, " RSA kRSA aRSA AES AES256 CBC SHA SHA1 ", true},
	}
}

// ErrNoCipher means that a list selects no supported cipher.
var ErrNoCipher = errors.New("no supported cipher is left; a supported one is ECDHE-RSA-AES256-GCM-SHA384")

// Ciphers parses a list in OpenSSL's format. As in OpenSSL it applies to TLS 1.2 only, because TLS 1.3 has no weak
// ciphers. missing names the requested ciphers that are not supported. Clients negotiate one of the others.
func Ciphers(list string) (ids []uint16, missing []string, err error) {
	all := suites()
	chosen, killed := make([]bool, len(all)), make([]bool, len(all))
	for _, item := range strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(":, ;", r) }) {
		if item[0] == '@' || strings.HasPrefix(item, "TLS_") {
			continue
		}
		element := strings.TrimLeft(item, "!-+")
		sign := item[:len(item)-len(element)]
		found := false
		for i, s := range all {
			if !s.is(element, sign != "") {
				continue
			}
			found = true
			switch sign {
			case "":
				chosen[i] = true
			case "-":
				chosen[i] = false
			case "!":
				killed[i] = true
			}
		}
		if !found && sign == "" && !slices.Contains(missing, element) {
			missing = append(missing, element)
		}
	}
	for i, s := range all {
		if chosen[i] && !killed[i] {
			ids = append(ids, s.id)
		}
	}
	if len(ids) == 0 {
		return nil, missing, fmt.Errorf("ciphers %q: %w", list, ErrNoCipher)
	}
	return ids, missing, nil
}

// is reports whether a suite matches all keywords of an element, in which they are joined by "+".
func (s suite) is(element string, excluding bool) bool {
	if element == s.name {
		return true
	}
	for word := range strings.SplitSeq(element, "+") {
		if !strings.Contains(s.words, " "+word+" ") && (excluding || !strings.Contains(s.words, " +"+word+" ")) {
			return false
		}
	}
	return excluding || !s.weak
}
