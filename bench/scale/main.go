package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime/pprof"
	"syscall"
	"time"

	"github.com/weirstream/weir/internal/base/identity"
)

func main() {
	tms := flag.Int("taskmanagers", 1000, "how many TaskManagers")
	parallelism := flag.Int("parallelism", 2500, "of each of the four vertices")
	checkpoints := flag.Int("checkpoints", 10, "how many to measure")
	idle := flag.Duration("idle", 10*time.Second, "how long to measure a cluster that only sends heartbeats")
	profile := flag.String("cpuprofile", "", "write profiles of the JobManager here: one for each phase, with its name appended")
	fleet := flag.String("fleet", "", "play the TaskManagers for the JobManager at this address")
	slots := flag.Int("slots", 0, "of each TaskManager of the fleet")
	secure := flag.Bool("tls", false, "use certificates")
	certificates := flag.String("certificates", "", "folder with the certificate of the fleet")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *fleet, *slots, *profile, *certificates, *secure, Options{TaskManagers: *tms, Parallelism: *parallelism, Checkpoints: *checkpoints, Idle: *idle}); err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(1) //nolint:gocritic // nothing is left to be done
	}
}

func run(ctx context.Context, fleet string, slots int, profile, certificates string, secure bool, o Options) (err error) {
	if fleet != "" {
		f := &Fleet{Address: fleet, Size: o.TaskManagers, Slots: slots, Counters: time.Second, UIDs: UIDs}
		if certificates != "" {
			if f.Identity, err = identity.Open(certificates, identity.TaskManager); err != nil {
				return err
			}
		}
		return f.Run(ctx)
	}
	if o.Dir, err = os.MkdirTemp("", "weir-scale"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.Dir)) }()
	if secure {
		made := filepath.Join(o.Dir, "tls")
		if _, err := identity.Make(identity.Request{Dir: made, Cluster: "weir", Now: time.Now()}); err != nil {
			return err
		}
		if o.Identity, err = identity.Open(filepath.Join(made, "jobmanager"), identity.JobManager); err != nil {
			return err
		}
		certificates = filepath.Join(made, "taskmanager")
	}
	if profile != "" {
		p := &profiles{path: profile}
		o.Phase = p.next
		defer func() { err = errors.Join(err, p.next("")) }()
	}
	o.Log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	var child *exec.Cmd
	o.StartFleet = func(address string, slots int) error {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		child = exec.CommandContext(ctx, self, "-fleet", address, "-slots", fmt.Sprint(slots), "-taskmanagers", fmt.Sprint(o.TaskManagers), "-certificates", certificates)
		child.Stderr = os.Stderr
		return child.Start()
	}
	f, err := Measure(ctx, o)
	if child != nil && child.Process != nil {
		_ = child.Process.Kill() // it has nothing to lose
		_ = child.Wait()
	}
	if err != nil {
		return err
	}
	fmt.Println(f)
	return nil
}

// profiles writes a profile of the CPU time of each phase.
type profiles struct {
	path string
	now  *os.File
}

func (p *profiles) next(phase string) (err error) {
	if p.now != nil {
		pprof.StopCPUProfile()
		err, p.now = p.now.Close(), nil
	}
	if phase == "" || err != nil {
		return err
	}
	if p.now, err = os.Create(p.path + "." + phase); err != nil {
		return err
	}
	return pprof.StartCPUProfile(p.now)
}
