package session

import (
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// sqlValue converts a server's text as Python would. A value that has no Python form, or would lose information, stays as
// the server wrote it.
func sqlValue(types *pgtype.Map, oid uint32, text string) pyjson.Value {
	literal := text
	switch oid {
	case pgtype.BoolOID:
		return pyjson.Bool(text == "t")
	case pgtype.NumericOID:
		return pyfmt.Decimal(text)
	case pgtype.Float4OID, pgtype.Float8OID:
		if !strings.ContainsAny(text, ".e") {
			literal += ".0"
		}
		fallthrough
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.OIDOID, pgtype.JSONOID, pgtype.JSONBOID:
		if v, err := pyfmt.Parse([]byte(literal)); err == nil {
			return v
		}
	case pgtype.TimestampOID, pgtype.TimestamptzOID:
		return pyjson.String(moment(text))
	case pgtype.IntervalOID:
		var span pgtype.Interval
		if span.Scan(text) == nil && span.Months == 0 {
			return pyjson.String(duration(span))
		}
	}
	if t, ok := types.TypeForOID(oid); ok {
		var items pgtype.Array[*string]
		if array, ok := t.Codec.(*pgtype.ArrayCodec); ok && oid != pgtype.BoxArrayOID &&
			types.Scan(pgtype.TextArrayOID, pgtype.TextFormatCode, []byte(text), &items) == nil && len(items.Dims) <= 1 {
			list := make([]pyjson.Value, len(items.Elements))
			for i, item := range items.Elements {
				if item != nil {
					list[i] = sqlValue(types, array.ElementType.OID, *item)
				}
			}
			return pyjson.List(list...)
		}
	}
	return pyjson.String(text)
}

// moment formats a timestamp with six decimals or none, and with minutes in its zone.
func moment(text string) string {
	for read, written := range map[string]string{"": "", "-07": "-07:00", "-07:00": "-07:00"} {
		if t, err := time.Parse(time.DateTime+read, text); err == nil {
			return t.Format(time.DateTime) + decimals(int64(t.Nanosecond()/1000)) + t.Format(written)
		}
	}
	return text
}

// duration is written in days, which carry the sign, and a time of day.
func duration(span pgtype.Interval) string {
	const second, day = 1_000_000, 86_400_000_000
	days, rest := int64(span.Days)+span.Microseconds/day, span.Microseconds%day
	if rest < 0 {
		days, rest = days-1, rest+day
	}
	clock := fmt.Sprintf("%d:%02d:%02d%s", rest/second/3600, rest/second/60%60, rest/second%60, decimals(rest%second))
	switch days {
	case 0:
		return clock
	case 1, -1:
		return fmt.Sprintf("%d day, %s", days, clock)
	}
	return fmt.Sprintf("%d days, %s", days, clock)
}

func decimals(microseconds int64) string {
	if microseconds == 0 {
		return ""
	}
	return fmt.Sprintf(".%06d", microseconds)
}
