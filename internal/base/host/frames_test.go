package host

import (
	"os/exec"
	"strings"
	"testing"
)

func TestOfUser(t *testing.T) {
	for _, f := range []struct {
		function, file string
		want           bool
	}{
		{"main.(*parser).Process", "main.go", true},
		{"orders/enrich.Process", "orders/enrich.go", true},
		{"github.com/acme/orders/enrich.Process", "github.com/acme/orders/enrich.go", true},
		{"runtime.goPanicIndex", "runtime/panic.go", false},
		{"encoding/json.(*Decoder).Decode", "encoding/json/stream.go", false},
		{"panic", "runtime/panic.go", false},
		{"github.com/weirstream/weir/operator.(*Collector[...]).Emit", "operator/collector.go", false},
		{"github.com/weirstream/weir/integration/local.(*count).Process", "integration/local/kill_test.go", true},
		{"github.com/weirstream/weir/examples/orders.parse", "examples/orders/main.go", true},
		{"", "", false},
	} {
		if IsUserFunction(f.function, f.file) != f.want {
			t.Errorf("OfUser(%q, %q) is not %v", f.function, f.file, f.want)
		}
	}
}

// TestStandard: a new release of Go may have new packages.
func TestStandard(t *testing.T) {
	out, err := exec.Command("go", "list", "std").Output()
	if err != nil {
		t.Skip("there is no go command: ", err)
	}
	for _, path := range strings.Fields(string(out)) {
		if IsUserFunction(path+".F", "") {
			t.Errorf("package %s counts as the user's", path)
		}
	}
}
