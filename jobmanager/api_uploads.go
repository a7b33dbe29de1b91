package jobmanager

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// Upload implements rest.Cluster.
func (a API) Upload(
	ctx context.Context, name string, r io.Reader, check func(content io.ReaderAt, sum []byte) (pkg string, err error),
) (api.Upload, error) {
	if name == "" || len(name) > maxUploadName || strings.ContainsFunc(name, unicode.IsControl) {
		return api.Upload{}, api.NewError(api.ErrInvalid, "BAD_NAME",
			fmt.Sprintf("%.80q can't be the name of an uploaded binary: "+
				"it must have 1 to %d bytes, and no control characters", name, maxUploadName))
	}
	if _, err := ask(ctx, a.m, func(d *Dispatcher, respond func(done, error)) {
		respond(done{}, d.checkUploadLimit())
	}); err != nil {
		return api.Upload{}, apiError(err)
	}
	o, err := a.m.objects.Receive(r)
	if err != nil {
		return api.Upload{}, err
	}
	defer o.Close()
	pkg, err := check(o, o.SHA256[:])
	if err != nil {
		return api.Upload{}, err
	}
	u := &metapb.Upload{
		Id: newUUID() + "_" + name, Name: name, Sha256: o.SHA256[:], Size: uint64(o.Size),
		UploadedAtMs: time.Now().UnixMilli(), Package: pkg, By: identity.NameIn(ctx),
	}
	if err := a.keepUpload(ctx, o, u); err != nil {
		_, gone := ask(context.WithoutCancel(ctx), a.m, func(d *Dispatcher, respond func(done, error)) {
			respond(done{}, d.removeObject(u.Sha256))
		})
		return api.Upload{}, errors.Join(apiError(err), gone)
	}
	return viewOfUpload(u), nil
}

// keepUpload stores the content of an upload and then persists its metadata.
func (a API) keepUpload(ctx context.Context, o *submission.Received, u *metapb.Upload) error {
	defer a.m.objects.Acquire(u.Sha256)()
	if err := o.Keep(); err != nil {
		return err
	}
	_, err := ask(ctx, a.m, func(d *Dispatcher, respond func(done, error)) {
		d.persistUpload(u, func(err error) { respond(done{}, err) })
	})
	return err
}

// newUUID returns a random UUID. Flink prefixes the ids of uploads with one, and its clients rely
// on that form when they parse an id.
func newUUID() string {
	var b [16]byte
	rand.Read(b[:])
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80 // version 4
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

func viewOfUpload(u *metapb.Upload) api.Upload {
	return api.Upload{
		ID: u.Id, Name: u.Name, SHA256: u.Sha256, Size: int64(u.Size), UploadedAt: time.UnixMilli(u.UploadedAtMs).UTC(),
		Package: u.Package,
	}
}

// Uploads implements rest.Cluster.
func (a API) Uploads(ctx context.Context) ([]api.Upload, error) {
	records, err := ask(ctx, a.m, func(d *Dispatcher, respond func([]*metapb.Upload, error)) {
		respond(slices.Collect(maps.Values(d.uploads)), nil)
	})
	slices.SortFunc(records, func(a, b *metapb.Upload) int {
		return cmp.Or(cmp.Compare(b.UploadedAtMs, a.UploadedAtMs), cmp.Compare(a.Id, b.Id))
	})
	all := make([]api.Upload, len(records))
	for i, u := range records {
		all[i] = viewOfUpload(u)
	}
	return all, apiError(err)
}

func (a API) findUpload(ctx context.Context, id string) (*metapb.Upload, error) {
	return ask(ctx, a.m, func(d *Dispatcher, respond func(*metapb.Upload, error)) {
		if u := d.uploads[id]; u != nil {
			respond(u, nil)
			return
		}
		respond(nil, noUpload(id))
	})
}

// DeleteUpload implements rest.Cluster.
func (a API) DeleteUpload(ctx context.Context, id string) error {
	_, err := ask(ctx, a.m, func(d *Dispatcher, respond func(done, error)) {
		u := d.uploads[id]
		if u == nil {
			respond(done{}, noUpload(id))
			return
		}
		d.deleteUpload(u, func(err error) { respond(done{}, err) })
	})
	return apiError(err)
}

func noUpload(id string) error {
	return api.NewError(api.ErrNotFound, "UPLOAD_NOT_FOUND", fmt.Sprintf("no uploaded binary has the id %.300q", id),
		"GET /jars lists them")
}

// PlanUpload implements rest.Cluster.
func (a API) PlanUpload(ctx context.Context, id string, r api.ProgramRun) (*api.Job, error) {
	s, release, err := a.planUpload(ctx, id, r)
	if err != nil {
		return nil, apiError(err)
	}
	release()
	chosen, err := submission.SettingsOf(a.m.cfg.Settings, s.Plan, s.Settings, a.m.cfg.Storage)
	if err != nil {
		return nil, apiError(fmt.Errorf("%w: %w", ErrRefused, err))
	}
	g, err := job.NewGraph(s.Plan, chosen.Parallelism)
	if err != nil {
		return nil, apiError(fmt.Errorf("%w: %w", ErrRefused, err))
	}
	j := history.Planned(g)
	j.ID = cmp.Or(r.ID, randomHex(16)) // Flink's clients require an id
	return j, nil
}

// RunUpload implements rest.Cluster.
func (a API) RunUpload(ctx context.Context, id string, r api.ProgramRun) (api.Submitted, error) {
	s, release, err := a.planUpload(ctx, id, r)
	if err != nil {
		return api.Submitted{}, apiError(err)
	}
	defer release()
	if r.ID != "" { // schedulers submit each run with the same jobId
		s.RunID = randomHex(16)
	}
	jid, warnings, err := a.m.Submit(ctx, s)
	return api.Submitted{JobID: string(jid), Warnings: warnings}, apiError(err)
}

// planUpload builds the submission for an uploaded binary, including its plan and settings. The
// binary is protected from removal until release is called.
func (a API) planUpload(ctx context.Context, id string, r api.ProgramRun) (s Submission, release func(), err error) {
	u, err := a.findUpload(ctx, id)
	if err != nil {
		return s, nil, err
	}
	s = Submission{ID: job.ID(r.ID), BinarySHA256: u.Sha256, Restore: r.Restore}
	if s.Settings, err = a.filterJobSettings(r); err != nil {
		return s, nil, err
	}
	if release, err = a.m.acquireObject(u.Sha256); err != nil {
		return s, nil, fmt.Errorf("uploaded binary %s: %w", id, err)
	}
	plan, err := a.m.makePlan(ctx, &weirpb.MakePlan{BinarySha256: u.Sha256, Args: r.Args, Name: u.Name})
	if err == nil {
		err = s.DecodePlan(plan)
	}
	if err == nil {
		if s.Restore, err = submission.RestoreOf(s.Restore, s.Plan, s.Settings); err != nil {
			err = fmt.Errorf("%w: %w", ErrRefused, err)
		} else if s.Restore.Path == "" {
			s.Restore = api.Restore{} // Flink's clients send a mode with every request
		}
	}
	if err != nil {
		release()
		return s, nil, err
	}
	return s, release, nil
}

// filterJobSettings returns those of the settings in r that are valid for a job. Flink's clients
// send their whole cluster configuration, so unknown and cluster-level keys are ignored, as Flink
// ignores them. Also as in Flink, a current name overrides an older one, and the request's own path
// overrides the setting.
func (a API) filterJobSettings(r api.ProgramRun) (map[string]string, error) {
	l := config.Layer{Origin: "request", Values: map[string]string{}}
	has := func(key string) bool {
		value, set := r.Settings[key]
		return set && !config.IsVoid(key, value)
	}
	var ignored []string
	for key, value := range r.Settings {
		o, _, err := config.Lookup(key)
		if err != nil || o.Scope == config.Cluster || !has(key) || key != o.Key && has(o.Key) ||
			o == config.RestorePath.Option && r.Restore.Path != "" {
			ignored = append(ignored, key)
			continue
		}
		l.Values[key] = value
	}
	if len(ignored) > 0 {
		slices.Sort(ignored)
		a.m.log.Info("ignoring settings that do not apply to a job", "settings", ignored)
	}
	typed, _, err := config.CheckTyped(l)
	if err != nil {
		return nil, api.NewError(api.ErrInvalid, "BAD_SETTING", err.Error())
	}
	return typed, nil
}
