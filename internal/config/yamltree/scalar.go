package yamltree

import (
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/pyjson"
)

// These match the plain scalars of YAML 1.1 as PyYAML's safe loader reads them, because every existing patroni.yml was
// tested with that. Where PyYAML is stricter than YAML 1.1, so are these: `y` and `n` are strings, and an exponent
// needs a dot and a sign.
var (
	reInt = regexp.MustCompile(`^(?:[-+]?0b[0-1_]+|[-+]?0[0-7_]+|[-+]?(?:0|[1-9][0-9_]*)` +
		`|[-+]?0x[0-9a-fA-F_]+|[-+]?[1-9][0-9_]*(?::[0-5]?[0-9])+)$`)
	reFloat = regexp.MustCompile(`^(?:[-+]?[0-9][0-9_]*\.[0-9_]*(?:[eE][-+][0-9]+)?` +
		`|\.[0-9][0-9_]*(?:[eE][-+][0-9]+)?` +
		`|[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+\.[0-9_]*` +
		`|[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$`)
)

// resolvePlain gives an unquoted scalar its type. Dates stay strings: the only settings
// that take one hand its text to PostgreSQL.
func resolvePlain(text string, at Pos) *Node {
	switch text {
	case "", "~", "null", "Null", "NULL":
		return &Node{Kind: Null, Text: text, Pos: at}
	}
	if b, ok := plainBool(text); ok {
		return &Node{Kind: Bool, Bool: b, Text: text, Pos: at}
	}
	if len(text) > maxDigits {
		return NewString(text, at)
	}
	if reInt.MatchString(text) {
		if num, ok := plainInt(text); ok {
			return &Node{Kind: Int, Num: num, Text: text, Pos: at}
		}
	}
	if reFloat.MatchString(text) {
		if num, ok := plainFloat(text); ok {
			return &Node{Kind: Float, Num: num, Text: text, Pos: at}
		}
	}
	return NewString(text, at)
}

func plainBool(text string) (value, ok bool) {
	switch text {
	case "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON":
		return true, true
	case "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF":
		return false, true
	}
	return false, false
}

// plainInt converts what reInt matched to decimal. False for digits that are all
// underscores (0x_), which PyYAML fails on too.
func plainInt(text string) (string, bool) {
	digits := strings.ReplaceAll(text, "_", "")
	sign := ""
	if strings.HasPrefix(digits, "-") {
		sign = "-"
	}
	digits = strings.TrimLeft(digits, "+-")
	base := 10
	switch {
	case digits == "0":
		return "0", true
	case strings.HasPrefix(digits, "0b"):
		base, digits = 2, digits[2:]
	case strings.HasPrefix(digits, "0x"):
		base, digits = 16, digits[2:]
	case strings.HasPrefix(digits, "0"):
		base, digits = 8, digits[1:]
	case strings.Contains(digits, ":"):
		n, ok := sexagesimal(digits)
		return signed(sign, n), ok
	}
	n, ok := new(big.Int).SetString(digits, base)
	return signed(sign, n), ok
}

func signed(sign string, n *big.Int) string {
	if n == nil || n.Sign() == 0 {
		return "0"
	}
	return sign + n.String()
}

// sexagesimal reads 1:30 as 90, the way old YAML did minutes and seconds.
func sexagesimal(digits string) (*big.Int, bool) {
	total := new(big.Int)
	for part := range strings.SplitSeq(digits, ":") {
		n, ok := new(big.Int).SetString(part, 10)
		if !ok {
			return nil, false
		}
		total.Mul(total, big.NewInt(60))
		total.Add(total, n)
	}
	return total, true
}

// plainFloat returns the number as Python prints it, "" for what JSON can't hold.
func plainFloat(text string) (string, bool) {
	s := strings.ToLower(strings.ReplaceAll(text, "_", ""))
	if strings.HasSuffix(s, "inf") || strings.HasSuffix(s, "nan") {
		return "", true
	}
	if strings.Contains(s, ":") {
		sign, total, base := 1.0, 0.0, 1.0
		if strings.HasPrefix(s, "-") {
			sign = -1
		}
		parts := strings.Split(strings.TrimLeft(s, "+-"), ":")
		for _, part := range slices.Backward(parts) { // the order decides the last digit
			f, err := strconv.ParseFloat(part, 64)
			if err != nil {
				return "", false
			}
			total += f * base
			base *= 60
		}
		return pyjson.FormatFloat(sign * total), true
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil && !math.IsInf(f, 0) {
		return "", false
	}
	return pyjson.FormatFloat(f), true
}
