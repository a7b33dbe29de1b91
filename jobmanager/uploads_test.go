package jobmanager

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

func anyBinary(io.ReaderAt, []byte) (string, error) { return "example.com/orders", nil }

// TestUpload checks that an uploaded binary can be run after a leader change, and is deleted once
// neither the upload nor a job refers to it.
func TestUpload(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.stopManager()
		w.retain = time.Minute
		w.startManager()
		content := []byte("a program")
		sum := sha256.Sum256(content)
		object := filepath.Join(w.dir, "objects", fmt.Sprintf("%x", sum))
		u := must(w.manager.API().Upload(t.Context(), "my orders.bin", bytes.NewReader(content), anyBinary))(t)
		if !strings.HasSuffix(u.ID, "_my orders.bin") || u.Size != int64(len(content)) ||
			!bytes.Equal(u.SHA256, sum[:]) || u.Package != "example.com/orders" {
			t.Errorf("upload %+v", u)
		}
		w.depose()
		all := must(w.manager.API().Uploads(t.Context()))(t)
		if len(all) != 1 || all[0].ID != u.ID {
			t.Fatalf("uploads under the next leader: %+v", all)
		}
		tm := w.join("tm1")
		var asked *weirpb.MakePlan
		tm.set(func() {
			tm.plans = func(q *weirpb.MakePlan) (*weirpb.ProgramPlan, error) {
				asked = q
				plan := testPlan()
				plan.Args = q.Args
				return &weirpb.ProgramPlan{Plan: job.PlanBytes(plan)}, nil
			}
		})
		r := api.ProgramRun{ID: string(testJob), Args: []string{"a b", `"`}, Settings: map[string]string{
			"parallelism.default": "1", "kubernetes.cluster-id": "x", "pipeline.auto-watermark-interval": "0",
			"execution.savepoint.path": "", "job.autoscaler.target.utilization": "0.95",
			"execution.savepoint-restore-mode": "CLAIM", "execution.state-recovery.claim-mode": "CLAIM",
		}, Restore: api.Restore{Mode: api.RestoreNoClaim}}
		for _, c := range []struct{ field, want string }{{"", "/setting"}, {"/field", "/field"}} {
			s, release, err := w.manager.API().planUpload(t.Context(), u.ID, api.ProgramRun{
				Settings: map[string]string{"execution.savepoint.path": "/setting", "execution.savepoint-restore-mode": "CLAIM"},
				Restore:  api.Restore{Path: c.field, Mode: api.RestoreNoClaim},
			})
			if err != nil || s.Restore.Path != c.want || s.Restore.Mode != api.RestoreNoClaim {
				t.Fatalf("%+v: restore %+v, %v", c, s.Restore, err)
			}
			release()
		}
		if g := must(w.manager.API().PlanUpload(t.Context(), u.ID, r))(t); len(g.Vertices) != 2 ||
			g.Vertices[0].Parallelism != 1 {
			t.Errorf("plan %+v", g)
		}
		if s := must(w.manager.API().RunUpload(t.Context(), u.ID, r))(t); s.JobID != string(testJob) ||
			!bytes.Equal(asked.BinarySha256, sum[:]) || asked.Name != "my orders.bin" {
			t.Errorf("submitted %+v, asked %v", s, asked)
		}
		w.running()
		if got := must(w.manager.API().BinaryOf(t.Context(), testJob))(t); !bytes.Equal(got, sum[:]) {
			t.Errorf("the job's binary is %x", got)
		}
		if err := w.manager.API().DeleteUpload(t.Context(), u.ID); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(object); err != nil {
			t.Errorf("the job needs its binary: %v", err)
		}
		tm.end()
		w.finished()
		w.until("the binary is deleted with the job", func() bool {
			_, err := os.Stat(object)
			return errors.Is(err, os.ErrNotExist)
		})
		for _, err := range []error{
			w.manager.API().DeleteUpload(t.Context(), u.ID), errorOf(w.manager.API().RunUpload(t.Context(), u.ID, r)),
		} {
			if code(err) != "UPLOAD_NOT_FOUND" {
				t.Errorf("an upload that was deleted: %v", err)
			}
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

// TestUploadRefused checks that a refused upload leaves nothing behind.
func TestUploadRefused(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, content := w.manager.API(), []byte("a program")
		upload := func(name string, r io.Reader) error { return errorOf(a.Upload(t.Context(), name, r, anyBinary)) }
		for name, c := range map[string]struct {
			err  error
			want string
		}{
			"cut off": {upload("x", io.MultiReader(strings.NewReader("x"), brokenReader{})), "connection reset"},
			"not allowed": {
				errorOf(a.Upload(t.Context(), "x", bytes.NewReader(content), func(io.ReaderAt, []byte) (string, error) {
					return "", errors.New("not in the list")
				})), "not in the list",
			},
			"no name": {upload("", bytes.NewReader(content)), "can't be the name"},
			"not persisted": {func() error {
				w.fault("uploads/", 1, false, errors.New("request is too large"))
				defer w.store.SetFault(nil)
				return upload("x", bytes.NewReader(content))
			}(), "request is too large"},
		} {
			if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
				t.Errorf("%s: %v, want %q", name, c.err, c.want)
			}
		}
		if left := must(os.ReadDir(filepath.Join(w.dir, "objects")))(t); len(left) > 0 ||
			len(must(a.Uploads(t.Context()))(t)) > 0 {
			t.Errorf("left behind: %v", left)
		}
		must(ask(t.Context(), w.manager, func(d *Dispatcher, respond func(done, error)) {
			for i := range maxUploads {
				d.uploads[fmt.Sprint(i)] = &metapb.Upload{}
			}
			respond(done{}, nil)
		}))(t)
		if err := upload("x", brokenReader{}); code(err) != "TOO_MANY_UPLOADS" { // refused before the body is read
			t.Errorf("one too many: %v", err)
		}
	})
}

type brokenReader struct{}

func (brokenReader) Read([]byte) (int, error) { return 0, errors.New("connection reset") }

// TestMakePlan checks that the JobManager tries another TaskManager if one fails to make a plan or
// does not respond. An error from the user's program must be returned to the client instead.
func TestMakePlan(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		u := must(w.manager.API().Upload(t.Context(), "orders", strings.NewReader("a program"), anyBinary))(t)
		run := func() error { return errorOf(w.manager.API().RunUpload(t.Context(), u.ID, api.ProgramRun{})) }
		if err := run(); !errors.Is(err, api.ErrUnavailable) ||
			!strings.Contains(err.Error(), "no TaskManager is registered") {
			t.Errorf("without a TaskManager: %v", err)
		}
		w.join("silent")
		if err := run(); !errors.Is(err, api.ErrUnavailable) ||
			!strings.Contains(err.Error(), "TaskManager silent: it does not respond") {
			t.Errorf("one that is silent: %v", err)
		}
		full, good := w.join("full"), w.join("good")
		full.set(func() {
			full.plans = func(*weirpb.MakePlan) (*weirpb.ProgramPlan, error) { return nil, errors.New("disk full") }
		})
		good.set(func() {
			good.plans = func(*weirpb.MakePlan) (*weirpb.ProgramPlan, error) {
				return &weirpb.ProgramPlan{
					Problem: []string{"orders panicked", "at main.go:7"}, Code: "PROGRAM_PANICKED",
					Hints: []string{"test it"},
				}, nil
			}
		})
		var why *api.Error
		if err := run(); !errors.As(err, &why) || !errors.Is(err, api.ErrInvalid) || why.Code != "PROGRAM_PANICKED" ||
			len(why.Errors) != 2 || len(why.Hints) != 1 {
			t.Errorf("a program that panics: %+v", err)
		}
		if jobs := must(w.manager.API().Jobs(t.Context()))(t); len(jobs) > 0 {
			t.Errorf("there is a job: %v", jobs)
		}
	})
}

// cancelled cancels testJob and waits until it has ended.
func (w *world) cancelled() {
	w.t.Helper()
	if err := w.manager.Cancel(w.t.Context(), testJob); err != nil {
		w.t.Fatal(err)
	}
	w.wait()
}

// TestSubmitComparesTheDigest checks that a binary that does not match its declared digest is
// neither run nor stored. This matters because the allowlist of binaries is only checked against
// the declared digest.
func TestSubmitComparesTheDigest(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		submit := func(binary string) error {
			_, err := w.manager.API().Submit(t.Context(), &api.Submission{
				ID: string(testJob), Plan: must(proto.Marshal(testPlan()))(t), Binary: strings.NewReader(binary),
				BinarySHA256: sha256.Sum256([]byte("allowed")),
			})
			return err
		}
		if err := submit("another"); !errors.Is(err, api.ErrInvalid) ||
			!strings.Contains(err.Error(), "does not match its declared SHA-256") {
			t.Errorf("another binary: %v", err)
		}
		if left := must(os.ReadDir(filepath.Join(w.dir, "objects")))(t); len(left) > 0 {
			t.Errorf("the store has %v", left)
		}
		if err := submit("allowed"); err != nil {
			t.Error(err)
		}
	})
}

// TestWarningsOfUploadedPlan checks that the warnings of a plan that no client has seen reach the
// response and the job's events.
func TestWarningsOfUploadedPlan(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const warning = "the operator filters changes"
		a := w.manager.API()
		tm := w.join("tm1")
		tm.set(func() {
			tm.plans = func(*weirpb.MakePlan) (*weirpb.ProgramPlan, error) {
				plan := testPlan()
				plan.Operators[1].Warnings = []string{warning}
				return &weirpb.ProgramPlan{Plan: job.PlanBytes(plan)}, nil
			}
		})
		u := must(a.Upload(t.Context(), "orders", strings.NewReader("a program"), anyBinary))(t)
		s := must(a.RunUpload(t.Context(), u.ID, api.ProgramRun{ID: string(testJob)}))(t)
		if !slices.Contains(s.Warnings, warning) {
			t.Errorf("the response has the warnings %q", s.Warnings)
		}
		w.until("an event has the warning", func() bool {
			events := must(a.Events(t.Context(), testJob, 0, 100))(t).Events
			return slices.ContainsFunc(events, func(e api.Event) bool { return strings.Contains(e.Text, warning) })
		})
	})
}
