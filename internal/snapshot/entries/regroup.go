package entries

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

// displacedSuffix makes the name of the file with displaced entries from that of the savepoint's
// folder. The file is not within the folder, which is deleted once a job no longer needs it.
const displacedSuffix = ".displaced.jsonl"

// displacedLine is a line of that file. Keys and the value have the forms that an edit takes.
type displacedLine struct {
	Operator string          `json:"operator"`
	State    string          `json:"state"`
	Key      json.RawMessage `json:"key"`
	MapKey   json.RawMessage `json:"map-key,omitempty"`
	Time     *time.Time      `json:"time,omitempty"`
	Value    json.RawMessage `json:"value,omitempty"`
}

func (w *editor) regroup(ctx context.Context) error {
	for _, op := range w.t.Meta.Operators {
		moved, displaced, err := w.t.Regroup(ctx, op)
		if err != nil {
			return fmt.Errorf("operator %q: %w", op.Uid, err)
		}
		w.Regrouped += moved
		for _, d := range displaced {
			e := entry{d}
			w.Displaced = append(w.Displaced, api.EntryChange{Operator: op.Uid, Change: savepoint.Removed, EntryPlace: e.place(), From: e.text()})
		}
	}
	return nil
}

// write writes the savepoint. Displaced entries are written first, so that it never exists without them.
func (w *editor) write(ctx context.Context, dst string) (string, error) {
	if len(w.Displaced) == 0 {
		return w.t.Write(ctx, dst)
	}
	var text bytes.Buffer
	lines := json.NewEncoder(&text)
	lines.SetEscapeHTML(false)
	for _, d := range w.Displaced {
		if err := lines.Encode(displacedLine{d.Operator, d.State, []byte(d.Key), []byte(d.MapKey), d.Time, []byte(d.From)}); err != nil {
			return "", fmt.Errorf("encode a displaced entry of state %q: %w", d.State, err)
		}
	}
	at, err := objstore.Locate(dst)
	at = strings.TrimSuffix(at, "/")
	if err == nil && objstore.Parent(at) == at {
		err = errors.New("name a folder below the root")
	}
	var parent objstore.Store
	if err == nil {
		parent, err = objstore.Parse(objstore.Parent(at))
	}
	if err != nil {
		return "", fmt.Errorf("%w: %w", savepoint.ErrTarget, err)
	}
	defer objstore.Close(parent)
	name := path.Base(at) + displacedSuffix
	w.DisplacedAt = at + displacedSuffix
	if err := objstore.Put(ctx, parent, name, &text); err != nil {
		return "", fmt.Errorf("%w: write the displaced entries to %s: %w; name another folder", savepoint.ErrTarget, w.DisplacedAt, err)
	}
	if at, err = w.t.Write(ctx, dst); err != nil {
		err = errors.Join(err, parent.Delete(context.WithoutCancel(ctx), name))
	}
	return at, err
}
