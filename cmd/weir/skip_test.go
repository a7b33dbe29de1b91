package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
)

func withoutData(p api.PoisonRecord) *api.PoisonRecord {
	if p.Key, p.Value = "", ""; p.Source != nil {
		s := *p.Source
		s.Content, p.Source = nil, &s
	}
	return &p
}

// failAt makes p the poison record of j.
func (m *fakeCluster) failAt(j *api.Job, p *api.PoisonRecord) {
	p.Advice = &[]api.Hint{api.Hint(advice.SkipRecord(j.ID, p.ID))}
	if p.Source == nil {
		p.Advice = &[]api.Hint{api.Hint(advice.ReplaceFailing(j.ID))}
	}
	m.poison, j.Poison = p, withoutData(*p)
	if p.Source == nil {
		p.Advice = new(append(*p.Advice, api.Hint(advice.DeleteKey(j.ID, j.LastCheckpoint.Path, p.Operator, p.Key, false))))
	}
}

func (m *fakeCluster) Poison(context.Context, job.ID) (*api.PoisonRecord, error) {
	return m.poison, nil
}

func (m *fakeCluster) Skip(ctx context.Context, id job.ID, r api.SkipRequest, by string) (api.SkippedRecord, error) {
	if s, err := m.SkippedRecord(ctx, id, r.ID); err == nil {
		s.PoisonRecord = *withoutData(s.PoisonRecord)
		return s, nil
	}
	if m.poison == nil || m.poison.ID != r.ID {
		return api.SkippedRecord{}, api.NewError(api.ErrConflict, "REFUSED", "the cluster says why")
	}
	m.poison.Advice = nil
	s := api.SkippedRecord{PoisonRecord: *m.poison, Job: string(id), SkippedAt: at(20), By: by, Reason: r.Reason}
	m.skipped, m.poison = append(m.skipped, s), nil
	for _, j := range m.jobs {
		j.Poison, j.Skipped = nil, len(m.skipped)
	}
	return m.Skip(ctx, id, r, by)
}

func (m *fakeCluster) Skips(context.Context, job.ID) (all []api.SkippedRecord, _ error) {
	for _, s := range m.skipped {
		s.PoisonRecord = *withoutData(s.PoisonRecord)
		all = append(all, s)
	}
	return all, nil
}

func (m *fakeCluster) SkippedRecord(_ context.Context, _ job.ID, id string) (api.SkippedRecord, error) {
	if i := slices.IndexFunc(m.skipped, func(s api.SkippedRecord) bool { return s.ID == id }); i >= 0 {
		return m.skipped[i], nil
	}
	return api.SkippedRecord{}, api.ErrNotFound
}

// poisonAt returns a poison record at an offset of a Kafka partition.
func poisonAt(offset int64, key, content string) *api.PoisonRecord {
	return &api.PoisonRecord{
		ID: fmt.Sprintf("%016x", offset), Kind: "panic", Operator: "count", Subtask: 1, FoundAt: at(10), Restarts: 2, Key: key,
		Stateful: offset == 18,
		Source: &api.SourceRecord{
			UID: "in", Position: fmt.Sprintf("topic orders, partition 3, offset %d", offset), Split: "topic orders, partition 3",
			Unit: "offset", Offset: offset, Size: int64(len(content)), Content: []byte(content),
		},
	}
}

// TestSkip compares a night with two poison records, and a failure that can't be traced, with a
// golden file.
func TestSkip(t *testing.T) {
	m := newFakeCluster()
	j := m.jobs[0]
	var all strings.Builder
	run := func(args string) {
		c := weirCommand(t, m, nil, strings.Fields(args)...)
		if strings.HasPrefix(args, "describe") { // keep only the rows about poison records
			_, c.stdout, _ = strings.Cut(c.stdout, "records read again\n")
			c.stdout, _, _ = strings.Cut(c.stdout, "\nSUBTASK")
		}
		fmt.Fprintf(&all, "$ weir %s\n%s\n", args, c)
	}
	run("skip orders --list")
	j.Careful = true
	run("describe orders")
	run("skip orders")
	j.Careful = false
	m.failAt(j, poisonAt(17, "ann", `{"account":"ann","cents":"NaN"}`))
	run("describe orders")
	run("list -r")
	run("skip orders --id 0000000000000012")
	run("skip orders --id= --reason unset")
	run("skip orders --reason NaN")
	run("skip orders")
	m.failAt(j, poisonAt(18, "bob", strings.Repeat("€", 400)))
	run("skip orders --id 0000000000000011")
	run("skip orders")
	m.skipped[0].Stored = true
	run("skip orders --list")
	run("skip orders --list --id 1")
	m.failAt(j, &api.PoisonRecord{Kind: "hang", Operator: "count", Key: "o'neil", Untraced: "a timer was firing"})
	run("describe orders")
	run("skip orders")
	m.failAt(m.jobs[2], poisonAt(19, "", "x"))
	run("wait broken")
	golden(t, "skip.txt", all.String())
}

// TestRepairWarnings checks what the commands say before a user loses data.
func TestRepairWarnings(t *testing.T) {
	m := newFakeCluster()
	j, p := m.jobs[0], poisonAt(17, "", "1,\"a\r\n2,b\r3,c\"")
	p.Source.Line = 5
	m.failAt(j, p)
	m.skipped = []api.SkippedRecord{{PoisonRecord: *poisonAt(1, "", "x"), Automatic: true}}
	j.Integrity = &api.Integrity{Alert: "the folder is missing"}
	j.LastFailure.Cause = "panic\nit fails; no record is skipped automatically: the limit is reached\nstack"
	export := "skip orders --export " + filepath.Join(t.TempDir(), "skipped")
	for _, step := range []struct{ args, says, not string }{
		{"describe orders", "3, which a skip drops together", "at least"},
		{"describe orders", "the limit is reached", "stack"},
		{"describe broken", "Weir looks for the record when you start it again:  weir start " + failedID, "skip it"},
		{"skip orders", "3, which a skip drops together", "another record"},
		{export, "2 records written", "exists"},
		{export, "is not overwritten", "records written"},
		{"list", `ALERT: the checkpoint of job "orders"`, `job "broken"`},
		{"cancel orders", "was damaged or missing", "is kept"},
	} {
		if got := weirCommand(t, m, nil, strings.Fields(step.args)...).String(); !strings.Contains(got, step.says) ||
			strings.Contains(got, step.not) {
			t.Errorf("weir %s: %s", step.args, got)
		}
	}
}

// TestSkipRights checks what each kind of token sees of a FAILED job, and that the job is started
// after the skip if the token may do that.
func TestSkipRights(t *testing.T) {
	m := newFakeCluster()
	m.failAt(m.jobs[2], poisonAt(17, "ann", "ann,NaN"))
	tokens, file := map[identity.Right]string{}, ""
	for _, right := range []identity.Right{identity.Read, identity.Operate, identity.Submit} {
		token, line := identity.NewToken(right, right.String(), "", time.Time{})
		tokens[right], file = token, file+line
	}
	m.tokens = &identity.Tokens{Path: filepath.Join(t.TempDir(), "tokens")}
	if err := os.WriteFile(m.tokens.Path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		right         identity.Right
		args, says    string
		exit, skipped int
	}{
		{identity.Read, "describe broken", "needs a token with the right operate", 0, 0},
		{identity.Read, "skip broken", "needs the right operate", exitFailed, 0},
		{identity.Operate, "describe broken -o json", `"key": "ann"`, 0, 0},
		{identity.Operate, "skip broken", "with a token that may, start it again:  weir start " + failedID, exitFailed, 1},
		{identity.Read, "skip broken --list", "offset 17", 0, 1},
		{identity.Read, "skip broken --export -", "needs the right operate", exitFailed, 1},
		{identity.Submit, "skip broken", "skipped before", exitConflict, 1},
		{identity.Submit, "skip broken --id 0000000000000011 -o json", `"started-job"`, 0, 1},
	} {
		c := weirCommand(t, m, []string{envToken + "=" + tokens[step.right]}, strings.Fields(step.args)...)
		if c.exit != step.exit || !strings.Contains(c.String(), step.says) || len(m.skipped) != step.skipped ||
			step.right == identity.Read && strings.Contains(c.String(), "ann") ||
			(m.started != nil) != (step.says == `"started-job"`) {
			t.Errorf("weir %s with %v: %v\n%d skipped, started %v; want %+v", step.args, step.right, c, len(m.skipped), m.started, step)
		}
	}
}

// TestSkipOddData checks that no record can control the terminal, and that an export has the exact
// bytes of each.
func TestSkipOddData(t *testing.T) {
	const odd = "\x1b]0;title\x07\r\n\u009b2J\u202eevil\x7f\U000e0041"
	contents := []string{odd, "\xff\x00" + odd, ""}
	m := newFakeCluster()
	j := m.jobs[0]
	j.LastFailure.Cause = "panic: " + odd
	run := func(args ...string) string {
		c := weirCommand(t, m, nil, args...)
		if strings.ContainsFunc(c.String(), func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }) {
			t.Errorf("weir %q prints %q", args, c)
		}
		return c.stdout
	}
	for i, content := range contents {
		p := poisonAt(int64(i), odd, content)
		p.Value, p.Source.Position = odd, "file "+odd
		m.failAt(j, p)
		run("describe", "orders")
		run("describe", "orders", "-o", "json")
		if out := run("skip", "orders", "--reason", odd); !strings.Contains(out, `\x1b]0;title\a\r\n\u009b2J\u202eevil`) {
			t.Errorf("the key is not shown: %s", out)
		}
	}
	run("skip", "orders", "--list")
	m.failAt(j, &api.PoisonRecord{Kind: "panic", Key: odd, Untraced: "a timer was firing"})
	run("skip", "orders")

	m.skipped[2].Source.Size = 5 // the source has not stored it yet
	path := filepath.Join(t.TempDir(), "skipped.jsonl")
	run("skip", "orders", "--export", path)
	file, err := os.ReadFile(path)
	if err != nil || string(file) != run("skip", "orders", "--export", "-") || bytes.Count(file, []byte("\n")) != len(contents) {
		t.Fatalf("the file has %q, %v", file, err)
	}
	for i, line := range slices.Collect(bytes.Lines(file)) {
		var got struct {
			Key       string
			Content   string
			Bytes     []byte `json:"content-base64"`
			Truncated bool
		}
		if err := json.Unmarshal(line, &got); err != nil || got.Key != odd || got.Content+string(got.Bytes) != contents[i] ||
			(got.Bytes != nil) != (i == 1) || got.Truncated != (i == 2) {
			t.Errorf("line %d: %s, %v", i+1, line, err)
		}
	}
}
