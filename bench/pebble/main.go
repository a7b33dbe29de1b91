package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime/pprof"
	"strings"
	"syscall"
	"time"
)

// The names of the sides.
const runListName, tieredName, databaseName = "run list", "table and database", "database"

// envTrial is the environment variable with the trial, as JSON, that a child process is to measure.
const envTrial = "WEIR_BENCH_TRIAL"

// trial is one measurement.
type trial struct {
	Workload workload
	Side     string
	Dir      string
	Profile  string // file for a CPU profile; "": none
}

func main() {
	var err error
	if t := os.Getenv(envTrial); t != "" {
		err = child(t)
	} else {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = compare(ctx, os.Args[1:], os.Stdout)
		stop()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "pebble:", err)
		os.Exit(1)
	}
}

// compare measures the rows that args select, and prints each when it is complete.
func compare(ctx context.Context, args []string, out io.Writer) error {
	var w workload
	flags := flag.NewFlagSet("pebble", flag.ExitOnError)
	flags.IntVar(&w.Keys, "keys", 500_000, "number of keys")
	flags.IntVar(&w.Interval, "interval", 20_000, "records between two checkpoints")
	flags.IntVar(&w.Warmup, "warmup", 8, "checkpoints before the measurement")
	flags.IntVar(&w.Checkpoints, "checkpoints", 36, "checkpoints that are measured")
	rounds := flags.Int("rounds", 3, "runs of each side, of which the median is printed")
	only := flags.String("only", "", `measure only the rows that begin with this, such as "uniform | beyond | database"`)
	profile := flags.String("cpuprofile", "", "write a CPU profile of the last row to this file")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 || min(w.Keys, w.Interval, w.Warmup, w.Checkpoints, *rounds) < 1 {
		return errors.New("there are no arguments except flags, and each number must be at least 1")
	}
	var rows []workload
	for _, w.Beyond = range []bool{false, true} {
		for _, w.Skewed = range []bool{false, true} {
			if len(sidesOf(w, *only)) > 0 {
				rows = append(rows, w)
			}
		}
	}
	if len(rows) == 0 {
		return fmt.Errorf("no row begins with %q", *only)
	}
	fmt.Fprintf(out, "| keys | memory | state in | CPU time of a record | uploaded | ÷ changed | pause at a barrier | longest batch "+
		"| restore: first record | restore: %d records | peak resident |\n|%s\n", w.Interval, strings.Repeat("---|", 11))
	for _, w := range rows {
		if err := compareSides(ctx, w, sidesOf(w, *only), *rounds, *profile, out); err != nil {
			return err
		}
	}
	return nil
}

// label returns the first cells of a row.
func label(w workload, side string) string {
	keys, memory := "uniform", "within"
	if w.Skewed {
		keys = "skewed"
	}
	if w.Beyond {
		memory = "beyond"
	}
	return keys + " | " + memory + " | " + side
}

// sidesOf returns the sides whose rows begin with prefix.
func sidesOf(w workload, prefix string) (sides []string) {
	for _, side := range []string{runListName, tieredName, databaseName} {
		if strings.HasPrefix(label(w, side), prefix) {
			sides = append(sides, side)
		}
	}
	return sides
}

// compareSides measures the sides in turn, and prints a row for each.
func compareSides(ctx context.Context, w workload, sides []string, rounds int, profile string, out io.Writer) error {
	checksum, changed := w.expect()
	results := map[string][]result{}
	for range rounds {
		for _, side := range sides {
			r, err := start(ctx, trial{Workload: w, Side: side, Profile: profile})
			if err == nil {
				err = r.check(checksum)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", label(w, side), err)
			}
			results[side] = append(results[side], r)
		}
	}
	for _, side := range sides {
		of := func(figure func(result) int64) float64 {
			var all []int64
			for _, r := range results[side] {
				all = append(all, figure(r))
			}
			return float64(median(all))
		}
		const µs, ms, mib = float64(time.Microsecond), float64(time.Millisecond), 1 << 20
		uploaded := of(func(r result) int64 { return r.Uploaded })
		fmt.Fprintf(out, "| %s | %.2f µs | %.0f MiB | %.1f | %.2f ms | %.0f ms | %.0f ms | %.0f ms | %.0f MiB |\n", label(w, side),
			of(func(r result) int64 { return int64(r.CPU) })/µs, uploaded/mib, uploaded/float64(changed),
			of(func(r result) int64 { return int64(r.Pause) })/ms, of(func(r result) int64 { return int64(r.Stall) })/ms,
			of(func(r result) int64 { return int64(r.First) })/ms, of(func(r result) int64 { return int64(r.CaughtUp) })/ms,
			of(func(r result) int64 { return r.Resident })/mib)
	}
	return nil
}

// check returns an error unless both checksums of r are want.
func (r result) check(want uint64) error {
	if r.Checksum != want || r.Recovered != want {
		return fmt.Errorf("the checksum of the state is %016x, and %016x after the restore; want %016x", r.Checksum, r.Recovered, want)
	}
	return nil
}

// start measures a trial in a child process and a temporary folder.
func start(ctx context.Context, t trial) (r result, err error) {
	self, err := os.Executable()
	if err != nil {
		return r, err
	}
	if t.Dir, err = os.MkdirTemp("", "weir-pebble"); err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(t.Dir)) }()
	encoded, err := json.Marshal(t)
	if err != nil {
		return r, err
	}
	cmd := exec.CommandContext(ctx, self)
	// Builds set another GOGC, but workers run with the default.
	cmd.Env, cmd.Stderr = append(os.Environ(), envTrial+"="+string(encoded), "GOGC=100"), os.Stderr
	output, err := cmd.Output()
	if err != nil {
		return r, err
	}
	err = json.Unmarshal(output, &r)
	return r, err
}

// child measures an encoded trial, and prints its result as JSON.
func child(encoded string) error {
	var t trial
	if err := json.Unmarshal([]byte(encoded), &t); err != nil {
		return fmt.Errorf("decode %s: %w", envTrial, err)
	}
	r, err := measure(t)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

// startProfile begins a CPU profile, unless path is empty.
func startProfile(path string) (stop func() error, err error) {
	if path == "" {
		return func() error { return nil }, nil
	}
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		return f.Close()
	}, nil
}
