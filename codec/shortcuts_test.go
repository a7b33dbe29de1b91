package codec

import (
	"bytes"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"
)

// FuzzStringKey: the shortcuts for short strings give the bytes of the format and their hash, with any room in the
// buffer. The seeds have a zero byte at each place of each length that has a shortcut, or none.
func FuzzStringKey(f *testing.F) {
	for n := range scratch + 3 {
		f.Add(strings.Repeat("\x01\x80abcdefg", 10)[:n])
	}
	keys, err := ForKey[string]()
	if err != nil {
		f.Fatal(err)
	}
	hash := HashBy(keys, func(b []byte) string { return string(b) })
	f.Fuzz(func(t *testing.T, s string) {
		for zero := range min(len(s), 100) + 1 {
			key := []byte(s)
			if zero < len(key) {
				key[zero] = 0
			}
			want := append(bytes.ReplaceAll(key, []byte{0}, []byte{0, 0xff}), 0, 1)
			for room := len(key); room < len(key)+4; room++ {
				if got := AppendKey(keys, make([]byte, 1, 1+room), string(key)); got[0] != 0 || !bytes.Equal(got[1:], want) {
					t.Fatalf("%q with room for %d bytes is %q, want %q", key, room, got[1:], want)
				}
			}
			if hash(key) != xxh3.Hash(want) {
				t.Fatalf("%q has another hash than its encoding", key)
			}
		}
	})
}

func TestHashBy(t *testing.T) {
	checkHashBy[int64](t, -1<<63, -1, 0, 1, 1<<40)
	checkHashBy[uint64](t, 0, 1, 1<<63)
	checkHashBy[int32](t, -1, 7)
	checkHashBy(t, -1.5, 0, 2)
}

func checkHashBy[K any](t *testing.T, all ...K) {
	keys, err := ForKey[K]()
	if err != nil {
		t.Fatal(err)
	}
	hash := HashBy(keys, func(i int) K { return all[i] })
	for i, k := range all {
		if hash(i) != xxh3.Hash(keys.Append(nil, k)) {
			t.Errorf("%T %[1]v has another hash than its encoding", k)
		}
	}
}
