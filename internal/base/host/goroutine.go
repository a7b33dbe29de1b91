package host

import (
	"bytes"
	"runtime"
	"strconv"
)

// GoroutineID returns the number of the calling goroutine. It is never 0, and unique in the
// process.
func GoroutineID() uint64 {
	var buf [32]byte
	// The text begins like a panic's: "goroutine 17 [running]:…".
	text := bytes.TrimPrefix(buf[:runtime.Stack(buf[:], false)], []byte("goroutine "))
	digits, _, _ := bytes.Cut(text, []byte(" "))
	id, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		panic("weir: BUG: the runtime describes a goroutine as " + strconv.Quote(string(buf[:])))
	}
	return id
}
