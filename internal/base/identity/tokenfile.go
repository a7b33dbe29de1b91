package identity

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Tokens is a token file. It is safe for concurrent use.
type Tokens struct{ Path string }

// All reads the file and returns its tokens. If some lines are malformed, it returns the others
// together with an error. It remembers nothing, so a token that is not in the file now is not
// valid, whatever else is wrong with the file.
func (t *Tokens) All() ([]Token, error) {
	text, err := ReadText(t.Path)
	if err != nil {
		return nil, err
	}
	all, err := parseTokens(text)
	if err != nil {
		err = fmt.Errorf("%s: %w", t.Path, err)
	}
	return all, err
}

// minTokenLength is the minimum length of a token that a user writes by hand.
const minTokenLength = 16

// bareToken returns the token of a file that holds nothing but a token's text, which has the right
// submit. A damaged or half-written line of `weir token` is no such token: its text can be guessed.
func bareToken(text string) (token string, ok bool) {
	token = strings.TrimSpace(text)
	f := strings.Fields(token)
	if token == "" || token[0] == '#' || strings.Contains(token, "\n") || len(f) == 4 {
		return "", false
	}
	hasSum := slices.ContainsFunc(f, func(s string) bool { _, ok := parseSum(s); return ok })
	return token, len(f) == 1 || !hasSum && !slices.Contains(rights, f[0])
}

func parseTokens(text string) (all []Token, err error) {
	if token, ok := bareToken(text); ok {
		if len(token) < minTokenLength {
			return nil, fmt.Errorf("it has %d characters, a token has at least %d", len(token), minTokenLength)
		}
		return []Token{{Right: Submit, Name: "token", Sum: sha256.Sum256([]byte(token))}}, nil
	}
	var problems []string
	for n, line := range strings.Split(text, "\n") {
		f := strings.Fields(line)
		if len(f) == 0 || strings.HasPrefix(f[0], "#") {
			continue
		}
		if t, err := parseLine(f); err != nil {
			problems = append(problems, fmt.Sprintf("line %d %v", n+1, err))
		} else {
			all = append(all, t)
		}
	}
	if len(problems) > 0 {
		err = errors.New(strings.Join(problems, "; "))
	}
	return all, err
}

// parseLine parses the fields of a line. Its errors quote none, because one may be a pasted token.
func parseLine(f []string) (t Token, err error) {
	if len(f) != 4 {
		return t, errors.New("is not RIGHT NAME SHA256 END")
	}
	t.Name = f[1]
	if t.Right, err = ParseRight(f[0]); err != nil {
		return t, errors.New("does not begin with read, operate or submit")
	}
	var ok bool
	if t.Sum, ok = parseSum(f[2]); !ok {
		return t, errors.New("has no SHA-256 in hex as its third field")
	}
	if f[3] != "-" {
		if t.Ends, err = time.Parse(time.RFC3339, f[3]); err != nil {
			return t, errors.New("ends with neither - nor a time such as 2027-01-31T12:00:00Z")
		}
	}
	return t, nil
}

func parseSum(s string) (sum [sha256.Size]byte, ok bool) {
	b, err := hex.DecodeString(s)
	copy(sum[:], b)
	return sum, err == nil && len(b) == sha256.Size
}

// TokenChange is the result of a change to the JobManager's token file.
type TokenChange struct {
	Replaced  bool  // whether an earlier token of the same name was revoked
	Malformed error // names the lines that JobManagers skip; nil if there are none
}

// AddToken creates a token and adds it to the JobManager's token file, replacing any token of the
// same name. The token expires after days, or never if days is 0.
func (i *Identity) AddToken(r Right, name string, days int, pinned bool) (text string, c TokenChange, err error) {
	pin, ends := "", time.Time{}
	if pinned {
		pin = i.Pin()
	}
	if days > 0 {
		ends = time.Now().AddDate(0, 0, days)
	}
	text, line := NewToken(r, name, pin, ends)
	c, err = i.putLine(line)
	return text, c, err
}

// PutToken adds an existing token to the JobManager's token file, without an expiry. It replaces any
// token of the same name, and the same token under another name.
func (i *Identity) PutToken(r Right, name, text string) (TokenChange, error) {
	return i.putLine(lineOf(r, name, text, time.Time{}))
}

// putLine appends a line to the token file, and removes those with its name or its SHA-256.
func (i *Identity) putLine(line string) (c TokenChange, err error) {
	path := filepath.Join(i.Dir, TokensFile)
	old, err := ReadText(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, err
	}
	if token, ok := bareToken(old); ok && len(token) >= minTokenLength {
		old = lineOf(Submit, "token", token, time.Time{}) // it would not count beside a second line
	}
	var b strings.Builder
	added := strings.Fields(line)
	for l := range strings.Lines(old) {
		switch f := strings.Fields(l); {
		case len(f) > 2 && f[2] == added[2]:
		case len(f) > 1 && f[1] == added[1] && !strings.HasPrefix(f[0], "#"):
			c.Replaced = true
		default:
			b.WriteString(strings.TrimRight(l, "\n") + "\n")
		}
	}
	b.WriteString(line)
	if _, err := parseTokens(b.String()); err != nil {
		c.Malformed = fmt.Errorf("%s: %w", path, err)
	}
	_, err = replace(path, []byte(b.String()), 0o600)
	return c, err
}
