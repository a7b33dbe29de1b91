package checkpoint

import (
	"context"
	"errors"
	"io"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/savepoint"
)

// Verified is the result of Verify. Each problem names the operator and the file. A problem that
// matches savepoint.ErrForeign is a part that could not be checked.
type Verified struct {
	savepoint.Verified
	Entries int64
	Raw     int64 // entries of which a part could not be decoded, so that only its length is checked
}

// Verify reads every byte of the checkpoint at path, and decodes every entry. It returns an error if
// _metadata can't be read. Each subtask has at most one problem for each state.
func Verify(ctx context.Context, path string, options Options) (Verified, error) {
	c, err := openMetadata(ctx, path, options)
	if err != nil {
		return Verified{}, err
	}
	defer c.Close()
	v := &Verified{}
	for _, o := range c.Operators {
		if v.operator(ctx, o); ctx.Err() != nil {
			return Verified{}, context.Cause(ctx)
		}
	}
	d := c.Describe()
	v.Location, v.Files, v.Bytes = c.Folder, d.Files+1, c.MetadataSize
	for _, o := range c.Operators {
		for _, h := range o.handles {
			if h.tag != tagInline {
				v.Bytes += h.size
			}
		}
	}
	return *v, nil
}

func (v *Verified) operator(ctx context.Context, o *Operator) {
	reported := map[*handle]bool{}
	report := func(subtask int, err error) {
		if err == nil {
			return
		}
		p := &savepoint.Problem{Operator: o.String(), Subtask: subtask, Err: err}
		if at, ok := errors.AsType[inFile](err); ok {
			reported[at.file] = true
			p.Subtask, p.File = at.file.subtask, at.file.name()
		}
		v.Problems = append(v.Problems, p)
	}
	if err := o.readHeaders(ctx); err != nil {
		report(0, err)
	} else {
		report(0, o.Unreadable)
		v.states(ctx, o, reported, report)
	}
	// Read the remaining files to their ends, because decoding the entries does not cover all
	// bytes.
	for _, h := range o.handles {
		if reported[h] {
			continue
		}
		err := o.files.with(ctx, h, func(s *sequence) error {
			_, err := io.Copy(io.Discard, s.from(0))
			return err
		})
		report(h.subtask, o.fail(err, h, nil))
	}
}

// states decodes all entries of o. It adds the files that it has read completely to done.
func (v *Verified) states(ctx context.Context, o *Operator, done map[*handle]bool, report func(subtask int, err error)) {
	all := map[*State]bool{}
	for _, s := range o.States {
		all[s] = true
	}
	for _, sub := range o.subtasks {
		newScan := func() *scan { return &scan{f: v.count, wanted: all, subtask: sub.index, groups: o.MaxParallelism} }
		if o.keyedErr == nil {
			report(sub.index, newScan().keyed(ctx, o, sub))
			if sub.keyed != nil {
				done[sub.keyed.stream] = true
			}
		}
		if h := sub.lists; h != nil && o.listsErr == nil {
			for i, l := range h.states {
				err := o.files.with(ctx, h.stream, func(file *sequence) error { return newScan().elements(file, h, i) })
				report(sub.index, o.fail(err, h.stream, l.shared))
			}
		}
	}
}

func (v *Verified) count(e *Entry) error {
	v.Entries++
	for _, part := range [...]any{e.Key, e.Namespace, e.MapKey, e.Value} {
		if _, raw := part.(dynamic.Raw); raw {
			v.Raw++
			break
		}
	}
	return nil
}
