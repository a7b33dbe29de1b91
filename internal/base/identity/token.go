package identity

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Right is the access level of a token. Each level includes the lower ones.
type Right uint8

const (
	NoRight Right = iota
	Read          // see the cluster and its jobs
	Operate       // cancel, stop and rescale jobs, take savepoints, drain TaskManagers
	Submit        // run programs on the cluster
)

var rights = []string{"none", "read", "operate", "submit"}

// String returns the name of the right, as in a file of tokens.
func (r Right) String() string { return rights[r] }

// ParseRight returns the right with that name.
func ParseRight(name string) (Right, error) {
	if i := slices.Index(rights, name); i > 0 {
		return Right(i), nil
	}
	return NoRight, fmt.Errorf("%q is no right of a token: take read, operate or submit", name)
}

// A token has the form weir1.PIN.SECRET. PIN identifies the cluster's CA, so that a client can
// verify the server before it sends the token. It may be empty: weir1..SECRET.
const tokenPrefix = "weir1."

// PinOf returns the pin of a CA: the fingerprint of its public key.
func PinOf(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// PinIn returns the pin in a token; "" if it has none.
func PinIn(token string) string {
	rest, ok := strings.CutPrefix(token, tokenPrefix)
	pin, _, dot := strings.Cut(rest, ".")
	if !ok || !dot {
		return ""
	}
	return pin
}

// CheckToken returns an error if a token was not copied completely.
func CheckToken(token string) error {
	rest, ok := strings.CutPrefix(token, tokenPrefix)
	if !ok {
		return nil // a token that the user made
	}
	pin, secret, _ := strings.Cut(rest, ".")
	if len(secret) != secretLength || pin != "" && len(pin) != pinLength {
		return errors.New("the token is not complete: copy its whole line")
	}
	return nil
}

var (
	secretLength = base64.RawURLEncoding.EncodedLen(32)
	pinLength    = base64.RawURLEncoding.EncodedLen(sha256.Size)
)

// Token is one line of a token file.
type Token struct {
	Right Right
	Name  string
	Sum   [sha256.Size]byte // SHA-256 of the token's text
	Ends  time.Time         // expiry; zero means never
}

// NewToken returns the text of a new token and its line for the token file.
func NewToken(r Right, name, pin string, ends time.Time) (text, line string) {
	var secret [32]byte
	_, _ = rand.Read(secret[:]) // never fails
	text = tokenPrefix + pin + "." + base64.RawURLEncoding.EncodeToString(secret[:])
	return text, lineOf(r, name, text, ends)
}

// lineOf returns the line of the token file for a token's text.
func lineOf(r Right, name, text string, ends time.Time) string {
	end := "-"
	if !ends.IsZero() {
		end = ends.UTC().Format(time.RFC3339)
	}
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%v %s %s %s\n", r, name, hex.EncodeToString(sum[:]), end)
}

// Find returns the token with this text. Its running time does not depend on which token matches.
func Find(all []Token, text string) (found Token, ok bool) {
	sum := sha256.Sum256([]byte(text))
	for _, t := range all {
		if subtle.ConstantTimeCompare(sum[:], t.Sum[:]) == 1 {
			found, ok = t, true
		}
	}
	return found, ok
}
