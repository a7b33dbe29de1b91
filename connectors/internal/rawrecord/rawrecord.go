// Package rawrecord helps readers to describe records for operator.Screen and
// operator.DecodeError. A record with several parts, such as a key and a value, is described as a
// JSON object, so that it can be reproduced after it was skipped.
//
// NB: a skip is persisted with the digest of these bytes, so they must stay the same in later
// releases.
package rawrecord

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"reflect"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/connectors/format/record"
	"github.com/weirstream/weir/operator"
)

// Undecodable is record.Final for the error of a decoder. It returns an operator.DecodeError unless
// the record is not to blame: the error is transient, or the decoder has marked it as fatal, as it
// does if a registry refuses the login.
func Undecodable(at operator.Position, raw []byte, err error) error {
	if record.IsTransient(err) || operator.IsFatal(err) {
		return record.Final(err)
	}
	return operator.Fatal(&operator.DecodeError{Position: at, Raw: bytes.Clone(raw), Err: err})
}

// Bytes appends b as JSON: null if it is nil, a string if it is UTF-8, and otherwise an object with
// the member "base64".
func Bytes(dst, b []byte) []byte {
	switch {
	case b == nil:
		return append(dst, "null"...)
	case utf8.Valid(b):
		dst, _ = jsontext.AppendQuote(dst, b) // it only fails for invalid UTF-8
		return dst
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, `{"base64":"`...), b), `"}`...)
}

// Name appends the name of a member to an open JSON object.
func Name(dst []byte, name string) []byte {
	if dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	dst, _ = jsontext.AppendQuote(dst, name) // invalid UTF-8 is replaced
	return append(dst, ':')
}

// Value appends v as JSON, or as a string if JSON can't express it, as with NaN.
func Value(dst []byte, v any) []byte {
	switch v := v.(type) {
	case []byte:
		return Bytes(dst, v)
	case string:
		return Bytes(dst, []byte(v))
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case time.Time: // a driver may return it in the local zone, which may differ between workers
		return Bytes(dst, v.UTC().AppendFormat(nil, time.RFC3339Nano))
	}
	if p := reflect.ValueOf(v); p.Kind() == reflect.Pointer && !p.IsNil() {
		return Value(dst, p.Elem().Interface())
	}
	b, err := json.Marshal(v)
	if err != nil {
		return Bytes(dst, fmt.Append(nil, v))
	}
	return append(dst, b...)
}
