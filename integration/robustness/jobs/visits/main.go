// Command visits is the job of TestOperations. It reads clicks, and publishes a running total for
// each click, the sessions of each user, and a reminder from a timer. The results are a pure function
// of the number of clicks, whatever the version, the parallelism and the restarts.
//
// Each output line begins with a click number. The line is due at that click: the job must have
// emitted the line by the time the watermark has passed the click.
//
// With --in it also reads payments from a watched folder, and publishes how often its state has
// counted each one. Those lines have no click number.
package main

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/window"
)

func main() { weir.Main(build) }

const (
	// Half of the clicks come from busy users. The state of a quiet user can stay untouched through
	// several upgrades.
	busyUsers, quietUsers = 20, 400
	// tick is the event time between two clicks, in ms.
	tick = 10
	// gap is the session gap. It is not a multiple of tick, so one session never ends exactly where
	// the next begins. Whether two such sessions merge would depend on timing.
	gap = (40*tick + tick/2) * time.Millisecond
	// reminder is the time from a click to its timer, in ms.
	reminder = 200 * tick
	// profileSize makes the state large compared to the changes between two checkpoints.
	profileSize = 2048
)

type click struct{ ID, User, At int64 }

// clickOf returns the click with the given id. Its timestamp is up to three ticks out of order.
func clickOf(id uint64) click {
	r := rand.NewPCG(id, 1).Uint64()
	user := r >> 1 % busyUsers
	if r%2 == 0 {
		user = busyUsers + r>>1%quietUsers
	}
	return click{int64(id), int64(user), int64(id^3) * tick}
}

type session struct{ Clicks, Sum int64 }

type options struct {
	version int64
	failsIf string
	poison  string
	forgets []click // the account of User is deleted before that user's first click from ID on
}

func build(env *weir.Env) error {
	var o options
	flags := flag.NewFlagSet("visits", flag.ContinueOnError)
	n := flags.Int64("n", -1, "number of `clicks`; -1 for no end")
	rate := flags.Float64("rate", 80, "`clicks` a second; 0 for no limit")
	in := flags.String("in", "", "watched `folder` of payments")
	out := flags.String("out", "", "`folder` of the results")
	interval := flags.String("interval", "", "`time` between checkpoints, for a job in one process")
	name := flags.String("name", "clicks", "`name` of the source, which tells programs apart")
	incompatible := flags.Bool("incompatible", false, "use a type to which no account can be converted")
	flags.Int64Var(&o.version, "version", 1, "`number` that chooses the type of accounts; each can follow the one before")
	flags.StringVar(&o.failsIf, "fails-if", "", "process no record and complete no checkpoint while this `file` exists")
	flags.StringVar(&o.poison, "poison", "", "symbolic `link` to error, panic or exit; while it exists, one click fails in that way")
	without := map[string]bool{}
	flags.Func("without", "leave out this `click`, as a skip does", func(s string) error {
		without[s] = true
		return nil
	})
	flags.Func("forget", "delete an account before a click, as an edit does: `user click`; not for jobs that restart", func(s string) error {
		var c click
		_, err := fmt.Sscan(s, &c.User, &c.ID)
		o.forgets = append(o.forgets, c)
		return err
	})
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	env.SetName("visits")
	if *interval != "" {
		env.Set("execution.checkpointing.interval", *interval)
	}
	clicks := env.From("clicks", generator.Range(*n, clickOf, generator.Rate(*rate)), weir.Parallelism(1), weir.Named(*name))
	if len(without) > 0 {
		clicks = clicks.Filter("without", func(c click) bool { return !without[fmt.Sprint(c.ID)] }, weir.Parallelism(1))
	}
	users := clicks.
		Watermarks("time", func(c click) int64 { return c.At }, weir.OutOfOrder[click](5*tick*time.Millisecond),
			weir.Parallelism(1)).
		KeyBy(func(c click) int64 { return c.User })
	sessions := users.Window(window.Session(gap)).Fold("sessions", session{},
		func(s session, c click) session { return session{s.Clicks + 1, s.Sum + c.ID} },
		func(user int64, span window.Span, s session) string {
			return fmt.Sprintf("%d session user=%d start=%d clicks=%d sum=%d", span.End/tick, user, span.Start, s.Clicks, s.Sum)
		},
		weir.Merge(func(a, b session) session { return session{a.Clicks + b.Clicks, a.Sum + b.Sum} }))
	accounts := versions[o.version%int64(len(versions))]
	if *incompatible {
		accounts = processAccounts[unfit]
	}
	results := accounts(users, o).Union(sessions)
	if *in != "" {
		results = results.Union(countPayments(env, *in))
	}
	results.To("out", file.LineSink(*out))
	return nil
}

func countPayments(env *weir.Env, folder string) *weir.Stream[string] {
	return env.From("payments", file.Lines(folder, file.Watch(100*time.Millisecond))).
		KeyBy(func(id string) string { return id }).
		Process("counts", func(s *weir.Setup) *counts { return &counts{s.Value[int64]("count")} })
}

type counts struct{ state *weir.Value[int64] }

// Process implements weir.KeyedOperator.
func (p *counts) Process(_ *weir.Ctx[string], id string, out *weir.Collector[string]) error {
	n, _ := p.state.Get()
	p.state.Set(n + 1)
	out.Emit(fmt.Sprintf("payment %s count=%d", id, n+1))
	return nil
}

// fields points to the fields of an account, whose names differ between the versions of the job.
type fields struct {
	total *int64
	// added points to a field that the previous version lacks, and is nil if there is no such
	// field. The job stores its version number in the field. Any value other than that number or 0
	// therefore means that the state was converted incorrectly.
	added   *int64
	profile *[]byte
}

// These are the account types of successive versions of the job. After returned, the cycle starts
// again with plain. No other type can be converted to unfit, which --incompatible selects.
type (
	plain struct {
		Amount  int64
		Profile []byte
	}
	renamed struct {
		Total   int64 `weir:"was=Amount"`
		Note    int64
		Profile []byte
	}
	dropped struct {
		Sum     int64 `weir:"was=Total"`
		Profile []byte
	}
	reused struct {
		Sum     int64
		Total   int64
		Profile []byte
	}
	returned struct {
		Amount  int64 `weir:"was=Sum"`
		Note    int64
		Profile []byte
	}
	unfit struct{ Profile bool }
)

var versions = []func(*weir.Keyed[int64, click], options) *weir.Stream[string]{processAccounts[plain],
	processAccounts[renamed], processAccounts[dropped], processAccounts[reused], processAccounts[returned]}

func fieldsOf(account any) fields {
	switch a := account.(type) {
	case *plain:
		return fields{&a.Amount, nil, &a.Profile}
	case *renamed:
		return fields{&a.Total, &a.Note, &a.Profile}
	case *dropped:
		return fields{&a.Sum, nil, &a.Profile}
	case *reused:
		return fields{&a.Sum, &a.Total, &a.Profile}
	case *returned:
		return fields{&a.Amount, &a.Note, &a.Profile}
	}
	return fields{new(int64), nil, new([]byte)}
}

func processAccounts[A any](users *weir.Keyed[int64, click], o options) *weir.Stream[string] {
	return users.Process("accounts", func(s *weir.Setup) *accounts[A] {
		return &accounts[A]{o, s.Value[A]("account"), map[click]bool{}}
	})
}

type accounts[A any] struct {
	options
	state *weir.Value[A]
	done  map[click]bool // elements of forgets
}

// Process implements weir.KeyedOperator.
func (p *accounts[A]) Process(ctx *weir.Ctx[int64], c click, out *weir.Collector[string]) error {
	for _, f := range p.forgets {
		if f.User == c.User && f.ID <= c.ID && !p.done[f] {
			p.state.Clear()
			p.done[f] = true
		}
	}
	account, known := p.state.Get()
	f := fieldsOf(&account)
	if !known {
		*f.profile = make([]byte, profileSize)
		for i, r := 0, rand.NewPCG(uint64(c.User), 2); i < profileSize; i++ {
			(*f.profile)[i] = byte(r.Uint64())
		}
	}
	*f.total += c.ID
	line := fmt.Sprintf("%d click user=%d total=%d profile=%d", c.ID, c.User, *f.total, len(*f.profile))
	if f.added != nil {
		if *f.added != 0 && *f.added != p.version {
			line += fmt.Sprintf(" version=%d stray=%d", p.version, *f.added)
		}
		*f.added = p.version
	}
	p.state.Set(account)
	ctx.TimerAtMillis(c.At + reminder)
	out.Emit(line)
	return errors.Join(p.fail(), p.failAt(fmt.Sprint(c.ID)))
}

// failAt fails at the first click that any attempt has processed since the link --poison exists. A
// second link names that click.
func (p *accounts[A]) failAt(id string) error {
	how, _ := os.Readlink(p.poison) // usually there is none
	if how == "" {
		return nil
	}
	_ = os.Symlink(id, p.poison+".click")                            // fails if a click has been chosen
	if chosen, _ := os.Readlink(p.poison + ".click"); chosen != id { // the test may just have deleted it
		return nil
	}
	switch how {
	case "panic":
		panic("this click is poison")
	case "exit":
		os.Exit(17)
	}
	return errors.New("this click is poison")
}

// OnTimer emits the reminder of a click.
func (p *accounts[A]) OnTimer(ctx *weir.Ctx[int64], out *weir.Collector[string]) error {
	at, _ := ctx.Time() // an event-time timer always has a timestamp
	out.Emit(fmt.Sprintf("%d reminder user=%d", at.UnixMilli()/tick, ctx.Key()))
	return nil
}

// Snapshot fails in the same way as Process. Otherwise a program that is meant to fail could
// complete a checkpoint before it receives its first record.
func (p *accounts[A]) Snapshot(stream.CheckpointID) error { return p.fail() }

func (p *accounts[A]) fail() error {
	if _, err := os.Stat(p.failsIf); err == nil {
		return errors.New("this program is made to fail")
	}
	return nil
}
