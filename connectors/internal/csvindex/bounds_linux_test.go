package csvindex

import (
	"bytes"
	"os"
	"syscall"
	"testing"
)

// TestBounds puts texts beside pages that can't be read, so that a load beyond them is a fault.
func TestBounds(t *testing.T) {
	size := os.Getpagesize()
	pages, err := syscall.Mmap(-1, 0, 3*size, syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(pages)
	page := pages[size : 2*size]
	if err := syscall.Mprotect(page, syscall.PROT_READ|syscall.PROT_WRITE); err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{"x,y\n", "\"x\",\"\"\"\"\r\n", "\n", ","} {
		copy(page, bytes.Repeat([]byte(row), size))
		for n := range 4 * blockSize {
			check(t, new(Index), page[:n], ',', 2)
			check(t, new(Index), page[size-n:], ',', 2)
		}
	}
}
