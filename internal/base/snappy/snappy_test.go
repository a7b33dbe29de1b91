package snappy

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/snappy"
)

// maxDecoded keeps a damaged length from allocating gigabytes.
const maxDecoded = 1 << 20

// randomBlock returns a valid block and its decoded form. Unlike an encoder, it writes elements of
// each kind, length and offset.
func randomBlock(rnd *rand.Rand) (block, text []byte) {
	longest, farthest := 1<<rnd.IntN(7), 2<<rnd.IntN(17)
	for size := rnd.IntN(1 << rnd.IntN(18)); len(text) < size; {
		length := 1 + rnd.IntN(longest)
		if len(text) == 0 || rnd.IntN(3) == 0 {
			if rnd.IntN(200) == 0 {
				length += rnd.IntN(3000)
			}
			block = appendLiteralTag(block, rnd, length)
			for range length {
				b := byte(rnd.Uint32())
				block, text = append(block, b), append(text, b)
			}
			continue
		}
		offset := 1 + rnd.IntN(min(farthest, len(text)))
		switch {
		case offset >= 1<<16 || rnd.IntN(100) == 0:
			block = binary.LittleEndian.AppendUint32(append(block, byte((length-1)<<2|3)), uint32(offset))
		case offset < 1<<11 && length >= 4 && length <= 11 && rnd.IntN(4) > 0:
			block = append(block, byte(offset>>8<<5|(length-4)<<2|1), byte(offset))
		default:
			block = binary.LittleEndian.AppendUint16(append(block, byte((length-1)<<2|2)), uint16(offset))
		}
		for range length {
			text = append(text, text[len(text)-offset])
		}
	}
	return append(binary.AppendUvarint(nil, uint64(len(text))), block...), text
}

func appendLiteralTag(block []byte, rnd *rand.Rand, length int) []byte {
	if length <= 60 && rnd.IntN(100) > 0 {
		return append(block, byte((length-1)<<2))
	}
	width := 1 + rnd.IntN(4)
	if length > 256 {
		width = max(width, 2)
	}
	number := binary.LittleEndian.AppendUint32(nil, uint32(length-1))
	return append(append(block, byte((59+width)<<2)), number[:width]...)
}

// sameAsLibrary fails unless Decode returns what the library does. Input and output lie beside
// guard pages, first at their beginning and then at their end.
func sameAsLibrary(t *testing.T, in, out []byte, block []byte) {
	t.Helper()
	size, err := snappy.DecodedLen(block)
	if err != nil {
		size = 0
	}
	if size > len(out) || len(block) > len(in) {
		return
	}
	want, wantErr := snappy.Decode(nil, block)
	for _, at := range [][2][]byte{{in[:len(block)], out[:0:size]}, {in[len(in)-len(block):], out[len(out)-size:]}} {
		src, dst := at[0], at[1]
		copy(src, block)
		if got, err := Decode(dst, src); err != wantErr || !bytes.Equal(got, want) {
			t.Fatalf("block %x: %d bytes and the error %v, want %d and %v", block, len(got), err, len(want), wantErr)
		}
	}
}

// TestValidBlocks: no valid block is left to the library, whose result would hide a fault.
func TestValidBlocks(t *testing.T) {
	if !hasAVX2 {
		t.Skip("the processor lacks AVX2")
	}
	for seed := range uint64(1000) {
		block, want := randomBlock(rand.New(rand.NewPCG(seed, 0)))
		for _, block := range [][]byte{block, snappy.Encode(nil, want)} {
			if got, ok := decodeFast(nil, block); !ok || !bytes.Equal(got, want) {
				t.Fatalf("seed %d: the block is refused (%v) or decoded wrongly", seed, !ok)
			}
		}
	}
}

func TestDamagedBlocks(t *testing.T) {
	in, out := guarded(t, maxDecoded), guarded(t, maxDecoded)
	for seed := range uint64(1000) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		good, text := randomBlock(rnd)
		sameAsLibrary(t, in, out, good)
		sameAsLibrary(t, in, out, good[:rnd.IntN(len(good))])
		_, header := binary.Uvarint(good)
		for _, size := range []int{rnd.IntN(len(text) + 1), len(text) + 1} {
			sameAsLibrary(t, in, out, append(binary.AppendUvarint(nil, uint64(size)), good[header:]...))
		}
		for range 8 {
			block := bytes.Clone(good)
			block[rnd.IntN(len(block))] = []byte{0, 0xff, byte(rnd.Uint32())}[rnd.IntN(3)]
			sameAsLibrary(t, in, out, block)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for seed := range uint64(40) {
		if block, _ := randomBlock(rand.New(rand.NewPCG(seed, 0))); len(block) < 4<<10 {
			f.Add(block)
		}
	}
	in, out := guarded(f, maxDecoded), guarded(f, maxDecoded)
	f.Fuzz(func(t *testing.T, block []byte) { sameAsLibrary(t, in, out, block) })
}

// BenchmarkDecode decodes a column of amounts and one of ascending times.
func BenchmarkDecode(b *testing.B) {
	rnd := rand.New(rand.NewPCG(1, 0))
	var amounts, times []byte
	for i := range uint64(1 << 17) {
		amounts = binary.LittleEndian.AppendUint64(amounts, rnd.Uint64N(100_000))
		times = binary.LittleEndian.AppendUint64(times, 1.7e15+1000*i+rnd.Uint64N(1000))
	}
	run := func(name string, decode func(dst, src []byte) ([]byte, error), text []byte) {
		block, dst := snappy.Encode(nil, text), make([]byte, len(text))
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				if _, err := decode(dst, block); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	run("amounts", Decode, amounts)
	run("amounts-library", snappy.Decode, amounts)
	run("times", Decode, times)
	run("times-library", snappy.Decode, times)
}
