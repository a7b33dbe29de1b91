package javaio

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/iotest"
)

// TestStreamEqualsBytes checks that slices stay valid while a stream's buffer is replaced.
func TestStreamEqualsBytes(t *testing.T) {
	data := make([]byte, 5*minRead)
	for i := range data {
		data[i] = byte(i * 7 / 5)
	}
	for _, r := range []*Reader{FromBytes(data), FromStream(iotest.HalfReader(iotest.DataErrReader(bytes.NewReader(data))))} {
		parts := [][]byte{r.Take(3), r.Take(minRead), r.Take(0), r.Take(3 * minRead), r.Take(minRead - 3)}
		if err := r.End(); err != nil || !bytes.Equal(bytes.Join(parts, nil), data) {
			t.Errorf("the parts differ: %v", err)
		}
	}
}

func TestUTF(t *testing.T) {
	r := FromBytes([]byte("\x00\x0ba\xc0\x80ä\xed\xa0\xbd\xed\xb8\x80"))
	if got := r.UTF(); r.End() != nil || got != "a\x00ä😀" {
		t.Errorf("%q, %v", got, r.Err())
	}
}

func TestBadInput(t *testing.T) {
	var nest func(r *Reader)
	nest = func(r *Reader) {
		if r.Enter() {
			nest(r)
		}
	}
	for _, c := range []struct {
		input string
		read  func(*Reader)
		want  error
	}{
		{"\x7f\xff\xff\xff", func(r *Reader) { r.Blob() }, ErrDamaged},
		{"\x0f\xff\xff\xff", func(r *Reader) { r.Blob() }, ErrDamaged},
		{"\xff\xff\xff\xff", func(r *Reader) { r.Blob() }, ErrDamaged},
		{"\xff\xff\xff\xff", func(r *Reader) { r.Count() }, ErrDamaged},
		{"\x01\x02", func(r *Reader) { r.Int64() }, ErrDamaged},
		{"\x02", func(r *Reader) { r.Bool() }, ErrDamaged},
		{"\x01\x01", func(r *Reader) { r.Bool() }, ErrDamaged},
		{"\x00\x01\xff", func(r *Reader) { r.UTF() }, ErrDamaged},
		{"\x00\x04\xed\xa0\xbda", func(r *Reader) { r.UTF() }, ErrUnsupported},
		{"\x00\x03\xed\xa0\xbd", func(r *Reader) { r.UTF() }, ErrUnsupported},
		{"", nest, ErrDamaged},
	} {
		for _, r := range []*Reader{FromBytes([]byte(c.input)), FromStream(strings.NewReader(c.input))} {
			if c.read(r); !errors.Is(r.End(), c.want) || r.Uint8() != 0 {
				t.Errorf("%q: %v, want %v", c.input, r.Err(), c.want)
			}
		}
	}
}
