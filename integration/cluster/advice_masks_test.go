//go:build cluster

package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// TestAdviceWithMaskedPassword pastes a command that cancels a job, first with its mask and then with the password.
func TestAdviceWithMaskedPassword(t *testing.T) {
	t.Parallel()
	s := loseSite(t, false, "--slow", "password=first-pw")
	start := func(password string) []string {
		return slices.Concat([]string{"recover", "--start", s.replica, "orders"}, s.args("--slow", "password="+password))
	}
	s.Must(start("second-pw")...)
	healthy := s.RunningJob(t)
	said := s.Must(start("third-pw")...).Stderr
	if strings.Contains(said, "-pw") {
		t.Errorf("a password is printed: %s", said)
	}
	hint := advice.RecoverAgain(advicetest.Any, healthy, advice.ByCancel, s.replica, s.job, "--", advicetest.Any)
	hint.Purpose += " (replace *** where it hides a password or a secret)"
	r := s.Shell(advicetest.Command(t, said, hint)).Await()
	if r.Code == 0 || !strings.Contains(r.Stderr, "type the password in place of ***") || s.RunningJob(t) != healthy {
		t.Fatalf("the command with the mask is not refused, or has ended the job: %v", r)
	}
	s.follow(said, hint, "***", "third-pw")
	if s.repeatsFrom(s.covered) == healthy {
		t.Error("the job is not replaced")
	}
}
