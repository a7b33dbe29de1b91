package identity

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"
)

// ReadText returns the text of a file that people edit, without a byte order mark. It also reads
// UTF-16, which is what a redirection in Windows PowerShell writes.
func ReadText(path string) (string, error) {
	b, err := os.ReadFile(path)
	var order binary.ByteOrder
	switch {
	case err != nil:
		return "", err
	case bytes.HasPrefix(b, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case bytes.HasPrefix(b, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	default:
		return strings.TrimPrefix(string(b), "\ufeff"), nil
	}
	var units []uint16
	for b = b[2:]; len(b) >= 2; b = b[2:] {
		units = append(units, order.Uint16(b))
	}
	return string(utf16.Decode(units)), nil
}

// ReadToken returns the token in a client's file, without the white space around it. The error
// names the file and never its content.
func ReadToken(path string) (string, error) {
	text, err := ReadText(path)
	if err != nil {
		return "", err
	}
	switch text = strings.TrimSpace(text); {
	case text == "":
		err = errors.New("it is empty")
	case strings.ContainsFunc(text, unicode.IsControl):
		err = errors.New("it must have one line, the token")
	default:
		err = CheckToken(text)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}
