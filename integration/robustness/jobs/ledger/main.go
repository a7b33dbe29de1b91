// Command ledger is the job of the chaos tests. It numbers the records of each key, and writes one
// line for each record to files, exactly once. A line holds the key, the number, the record's id,
// and an order-dependent checksum of the key's ids so far.
//
// The input is a pure function of the ids, so a test can tell from the files whether a record is
// missing, duplicated or damaged. The checksums also reveal if the keyed state ever disagreed with
// the published lines.
package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
)

func main() { weir.Main(build) }

// keys is the number of distinct keys.
const keys = 500

type entry struct{ Key, N, ID, Sum uint64 }

// keyState is the state of one key: the number of its records and the checksum of their ids.
type keyState struct{ N, Sum uint64 }

// add returns the state after the record with the given id.
func (l keyState) add(id uint64) keyState {
	return keyState{l.N + 1, (l.Sum ^ (id + 1)) * 0x9e3779b97f4a7c15 >> 11}
}

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("ledger", flag.ContinueOnError)
	n := flags.Int64("n", 100_000, "number of `records`")
	rate := flags.Float64("rate", 10_000, "`records` a second")
	out := flags.String("out", "", "`folder` that entries are written to")
	pipelines := flags.Int("pipelines", 1, "`number` of equal pipelines; all but the first append -1, -2, … to --out")
	sabotage := flags.String("sabotage", "", "what is done to one entry, to see that it is noticed: drop, double or swap")
	failures := flags.Int("failures", 0,
		"`times` that the job is restarted: first half because its process ends, then because a record is refused")
	failureFile := flags.String("failure-file", "", "`file` that counts these failures")
	sickly := flags.Bool("sickly", false, "the first pipeline fails in a worker whose $LEDGER_SICK_IF names a file that exists")
	ballast := flags.Int("ballast", 0, "`bytes` that each key stores with its first record, and checks with each later one")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	env.SetName("ledger")
	for pipeline := range *pipelines {
		suffix := ""
		if pipeline > 0 {
			suffix = fmt.Sprint("-", pipeline)
		}
		env.From("numbers"+suffix, generator.Range(*n, func(i uint64) uint64 { return i }, generator.Rate(*rate))).
			KeyBy(func(id uint64) uint64 { return id % keys }).
			Process("number"+suffix, func(s *weir.Setup) *numberer {
				n := &numberer{last: s.Value[keyState]("last"), sabotage: *sabotage, failureFile: *failureFile}
				if *ballast > 0 {
					n.ballast, n.wantBallast = s.Value[[]byte]("ballast"), make([]byte, *ballast)
				}
				if pipeline == 0 && *sickly {
					n.sickIf = os.Getenv("LEDGER_SICK_IF")
				}
				if s.Subtask() == 0 {
					n.failures = *failures
				}
				return n
			}).
			To("out"+suffix, file.Sink(*out+suffix, func(line []byte, e entry) []byte {
				return fmt.Appendf(line, "%d %d %d %d\n", e.Key, e.N, e.ID, e.Sum)
			}))
	}
	return nil
}

// numberer numbers the records of each key.
type numberer struct {
	last        *weir.Value[keyState]
	sabotage    string
	failures    int // the total number of failures to cause
	records     int // the number of records that this attempt has processed
	failureFile string
	sickIf      string // each record fails while this file exists

	ballast     *weir.Value[[]byte] // nil without --ballast
	wantBallast []byte              // a buffer of its size
}

// Process implements weir.KeyedOperator.
func (p *numberer) Process(ctx *weir.Ctx[uint64], id uint64, out *weir.Collector[entry]) error {
	if p.sickIf != "" {
		if _, err := os.Stat(p.sickIf); err == nil {
			return errors.New("this host is sick")
		}
	}
	if p.records++; p.records%lifetime == 0 && p.failures > 0 {
		if err := p.fail(); err != nil {
			return err
		}
	}
	l, _ := p.last.Get()
	if p.ballast != nil {
		if err := p.checkBallast(id%keys, l.N == 0); err != nil {
			return err
		}
	}
	l = l.add(id)
	p.last.Set(l)
	e := entry{id % keys, l.N, id, l.Sum}
	switch {
	case p.sabotage == "drop" && id == 2*keys:
		return nil
	case p.sabotage == "double" && id == 2*keys:
		out.Emit(e)
	case p.sabotage == "swap" && id == 2*keys: // swap ids with the key's next record
		e.ID += keys
	case p.sabotage == "swap" && id == 3*keys:
		e.ID -= keys
	}
	out.Emit(e)
	return nil
}

// checkBallast stores or checks the ballast of a key. Its bytes follow from the key, and can't be compressed.
func (p *numberer) checkBallast(key uint64, first bool) error {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], key)
	_, _ = rand.NewChaCha8(seed).Read(p.wantBallast) // it never fails
	if first {
		p.ballast.Set(bytes.Clone(p.wantBallast))
	} else if got, _ := p.ballast.Get(); !bytes.Equal(got, p.wantBallast) {
		return fmt.Errorf("the ballast of key %d has changed", key)
	}
	return nil
}

// lifetime is the number of records that subtask 0 processes before it causes a failure.
const lifetime = 100

// fail makes the attempt fail, unless the job has already failed p.failures times. A file counts
// the failures across attempts, so a test can delete the file to cause another series.
func (p *numberer) fail() error {
	b, err := os.ReadFile(p.failureFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	done := len(b)
	if done >= p.failures {
		return nil
	}
	if err := os.WriteFile(p.failureFile, append(b, '.'), 0o600); err != nil {
		return err
	}
	if done < p.failures/2 {
		os.Exit(1)
	}
	return fmt.Errorf("record %d of this attempt is refused, failure %d of %d", p.records, done+1, p.failures)
}
