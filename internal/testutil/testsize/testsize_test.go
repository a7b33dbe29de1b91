package testsize

import (
	"flag"
	"fmt"
	"testing"
)

// TestSizes checks that only -short makes tests smaller, and that it leaves at least one seed.
func TestSizes(t *testing.T) {
	defer flag.Set("test.short", fmt.Sprint(testing.Short()))
	for short, want := range map[bool][4]int{false: {0, 1, 40, 41}, true: {0, 1, 4, 5}} {
		if err := flag.Set("test.short", fmt.Sprint(short)); err != nil {
			t.Fatal(err)
		}
		if got := [4]int{Seeds(0), Seeds(1), Seeds(40), Seeds(41)}; got != want {
			t.Errorf("short=%v: got %v seeds, want %v", short, got, want)
		}
		ran := false
		t.Run("large", func(t *testing.T) {
			Large(t)
			ran = true
		})
		if ran == short {
			t.Errorf("short=%v: the large test has run: %v", short, ran)
		}
	}
}
