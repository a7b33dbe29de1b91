package host

import "testing"

func TestID(t *testing.T) {
	here := GoroutineID()
	if here == 0 || GoroutineID() != here {
		t.Errorf("%d, then %d", here, GoroutineID())
	}
	there := make(chan uint64)
	go func() { there <- GoroutineID() }()
	if id := <-there; id == here || id == 0 {
		t.Errorf("%d here, %d in another goroutine", here, id)
	}
}

func BenchmarkID(b *testing.B) {
	for b.Loop() {
		GoroutineID()
	}
}
