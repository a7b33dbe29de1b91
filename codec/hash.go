package codec

import (
	"encoding/binary"
	"math/bits"
	"unsafe"

	"github.com/zeebo/xxh3"
)

// The hash of a key is xxh3-64, seed 0, of its encoded bytes. Most keys have 1 to 64 bytes.
// Their hash is computed here without writing the bytes to memory, with the algorithm of Y.
// Collet, xxHash 0.8 (XXH3_len_1to3_64b, XXH3_len_4to8_64b, XXH3_len_9to16_64b and
// XXH3_len_17to128_64b). The tests compare the results with the library.

// HashBytes returns the hash of an encoded key.
func HashBytes(enc []byte) uint64 { return xxh3.Hash(enc) }

// HashWord returns the hash of an encoded key of width bytes, 1 to 8. w is the key as a
// word (see Key.Word).
func HashWord(w uint64, width int) uint64 {
	if width == 8 {
		return hash8(w)
	}
	if width >= 4 {
		le := bits.ReverseBytes64(w << (64 - 8*width))
		return hash4to8(uint32(le), uint32(le>>(8*width-32)), width)
	}
	return hash1to3(byte(w>>(8*width-8)), byte(w>>(8*(width-width/2-1))), byte(w), width)
}

// HashBy returns a function that returns keys.Hash(key(v)). For strings and integers of eight
// bytes it does not call through the interface.
//
//go:noinline
func HashBy[K, T any](keys Key[K], key func(T) K) func(T) uint64 {
	switch c := keys.(type) {
	case *word8Key[K]:
		flip := c.flip
		return func(v T) uint64 {
			k := key(v)
			le := bits.ReverseBytes64(*(*uint64)(unsafe.Pointer(&k)) ^ flip)
			return hash4to8(uint32(le), uint32(le>>32), 8)
		}
	case *stringKey[K]:
		return func(v T) uint64 {
			k := key(v)
			return hashString(*(*string)(unsafe.Pointer(&k)))
		}
	}
	return func(v T) uint64 { return keys.Hash(key(v)) }
}

// hash8 returns the hash of a key of eight bytes. w is the key as a big-endian integer.
func hash8(w uint64) uint64 {
	le := bits.ReverseBytes64(w)
	return hash4to8(uint32(le), uint32(le>>32), 8)
}

// hash1to3 returns the hash of n bytes, 1 to 3. first, mid and last are the bytes at 0, n/2
// and n-1.
func hash1to3(first, mid, last byte, n int) uint64 {
	const secret = 0x396cfeb8 ^ 0xbe4ba423 // the halves of the algorithm's secret at 0 and 4
	h := uint64(uint32(first)<<16|uint32(mid)<<24|uint32(last)|uint32(n)<<8) ^ secret
	h ^= h >> 33
	h *= 0xc2b2ae3d27d4eb4f
	h ^= h >> 29
	h *= 0x165667b19e3779f9
	return h ^ h>>32
}

// hash4to8 returns the hash of n bytes, 4 to 8. first and last are the first and the last
// four bytes, little endian.
func hash4to8(first, last uint32, n int) uint64 {
	const secret = 0x1cad21f72c81017c ^ 0xdb979083e96dd4de // the secret at 8 and 16
	h := (uint64(last) + uint64(first)<<32) ^ secret
	h ^= bits.RotateLeft64(h, 49) ^ bits.RotateLeft64(h, 24)
	h *= 0x9fb21c651e98df25
	h ^= h>>35 + uint64(n)
	h *= 0x9fb21c651e98df25
	return h ^ h>>28
}

// hash9to16 returns the hash of n bytes, 9 to 16. first and last are the first and the last
// eight bytes, little endian.
func hash9to16(first, last uint64, n int) uint64 {
	first ^= 0x1f67b3b7a4a44072 ^ 0x78e5c0cc4ee679cb // the secret at 24 and 32
	last ^= 0x2172ffcc7dd05a82 ^ 0x8e2443f7744608b8  // and at 40 and 48
	hi, lo := bits.Mul64(first, last)
	h := uint64(n) + bits.ReverseBytes64(first) + last + (hi ^ lo)
	h ^= h >> 37
	h *= 0x165667919e3779f9
	return h ^ h>>32
}

// mix16 returns what 16 bytes of a longer key add to its hash. low and high are the bytes, and
// secretLow and secretHigh are the part of the algorithm's secret for their position.
func mix16(low, high, secretLow, secretHigh uint64) uint64 {
	hi, lo := bits.Mul64(low^secretLow, high^secretHigh)
	return hi ^ lo
}

// hashMediumString is hashString for 15 to 62 bytes, whose encoding has 17 to 64. The algorithm
// mixes the first and the last 16 bytes of the encoding, and beyond 32 bytes also their neighbours.
func hashMediumString(s string) uint64 {
	n := len(s)
	p := unsafe.Pointer(unsafe.StringData(s))
	end := load64(unsafe.Add(p, n-8))
	first, second, beforeLast := load64(p), wordBeforeEnd(p, 8, n), load64(unsafe.Add(p, n-14))
	zeros := zeroBytes(first) | zeroBytes(load64(unsafe.Add(p, min(8, n-8)))) | zeroBytes(beforeLast) | zeroBytes(end)
	h := uint64(n+2) * 0x9e3779b185ebca87
	h += mix16(first, second, 0xbe4ba423396cfeb8, 0x1cad21f72c81017c)
	h += mix16(beforeLast, end>>16|1<<56, 0xdb979083e96dd4de, 0x1f67b3b7a4a44072)
	if n > 30 {
		third, fourth := load64(unsafe.Add(p, 16)), wordBeforeEnd(p, 24, n)
		low, high := load64(unsafe.Add(p, n-30)), load64(unsafe.Add(p, n-22))
		zeros |= zeroBytes(third) | zeroBytes(load64(unsafe.Add(p, min(24, n-8)))) | zeroBytes(low) | zeroBytes(high)
		h += mix16(third, fourth, 0x78e5c0cc4ee679cb, 0x2172ffcc7dd05a82)
		h += mix16(low, high, 0x8e2443f7744608b8, 0x4c263a81e69035e0)
	}
	if zeros != 0 {
		return hashShortString(s)
	}
	h ^= h >> 37
	h *= 0x165667919e3779f9
	return h ^ h>>32
}

// wordBeforeEnd returns the word at offset at of the encoding of the n bytes at p. The last byte
// of the word may be the first of the terminator, which is 0.
func wordBeforeEnd(p unsafe.Pointer, at, n int) uint64 {
	from := min(at, n-8)
	return load64(unsafe.Add(p, from)) >> (8 * (at - from) & 63)
}

// hashString returns the hash of the encoding of s as a key, see appendEscaped.
func hashString(s string) uint64 {
	n := len(s)
	p := unsafe.Pointer(unsafe.StringData(s))
	switch {
	case n >= 8 && n <= 14:
		first, last := load64(p), load64(unsafe.Add(p, n-8))
		if !hasZero(first) && !hasZero(last) {
			return hash9to16(first, last>>16|1<<56, n+2)
		}
	case n >= 15 && n <= 62:
		return hashMediumString(s)
	case n == 7:
		all := uint64(load32(p)) | uint64(load32(unsafe.Add(p, 3)))<<24
		if !hasZero(all | 1<<56) {
			return hash9to16(all, all>>8|1<<56, 9)
		}
	case n >= 4 && n < 7:
		first, last := load32(p), load32(unsafe.Add(p, n-4))
		if !hasZero(uint64(first) | uint64(last)<<32) {
			return hash4to8(first, last>>16|1<<24, n+2)
		}
	}
	return hashShortString(s)
}

// hashShortString is hashString for 1 to 3 bytes, and for strings without a shortcut.
func hashShortString(s string) uint64 {
	switch n := len(s); {
	case n == 1 && s[0] != 0:
		return hash1to3(s[0], 0, 1, 3)
	case n == 2 && s[0] != 0 && s[1] != 0:
		all := uint32(s[0]) | uint32(s[1])<<8 | 1<<24
		return hash4to8(all, all, 4)
	case n == 3 && s[0] != 0 && s[1] != 0 && s[2] != 0:
		all := uint32(s[0]) | uint32(s[1])<<8 | uint32(s[2])<<16
		return hash4to8(all, all>>8|1<<24, 5)
	}
	if len(s) > scratch-2 {
		return hashLongString(s)
	}
	var b [scratch]byte
	return xxh3.Hash(appendEscaped(b[:0], s))
}

// hashLongString is hashString for up to 1,022 bytes without an allocation. It is a
// function of its own so that its buffer does not enlarge the stack frame for short
// strings.
//
//go:noinline
func hashLongString(s string) uint64 {
	var b [1024]byte
	return xxh3.Hash(appendEscaped(b[:0], s))
}

// scratch is the size of a buffer on the stack for encoded keys of usual length.
const scratch = 64

func load64(p unsafe.Pointer) uint64 { return binary.LittleEndian.Uint64((*[8]byte)(p)[:]) }
func load32(p unsafe.Pointer) uint32 { return binary.LittleEndian.Uint32((*[4]byte)(p)[:]) }

// hasZero reports whether one of the bytes of w is 0.
func hasZero(w uint64) bool { return zeroBytes(w) != 0 }

// zeroBytes returns a word that is 0 only if none of the bytes of w is.
func zeroBytes(w uint64) uint64 {
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	return (w - ones) &^ w & tops
}

func store64(p unsafe.Pointer, w uint64) { binary.LittleEndian.PutUint64((*[8]byte)(p)[:], w) }
