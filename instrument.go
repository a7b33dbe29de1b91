package weir

import (
	"maps"
	"os"
	"slices"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/connector/instrument"
)

// loadInstrument instruments the program if `weir chaos` runs it.
func (e *Env) loadInstrument() (err error) {
	if os.Getenv(instrument.Env) == "" {
		return nil
	}
	if e.instrument, err = instrument.New(e.Param(instrument.Env)); err != nil {
		return err
	}
	return os.Chdir(e.instrument.Dir)
}

// yieldSettings removes the settings that an instrumented program must not have, under any of their
// names. Its parallelism becomes a default, so that the job can be rescaled.
func (e *Env) yieldSettings() {
	if e.instrument == nil {
		return
	}
	unset := func(key, _ string) bool {
		o, _, err := config.Lookup(key)
		return err == nil && slices.Contains(e.instrument.Unset, o.Key)
	}
	maps.DeleteFunc(e.settings, unset)
	maps.DeleteFunc(e.defaults, unset)
	if p, ok := e.settings[keyParallelism]; ok {
		e.defaults[keyParallelism] = p
		delete(e.settings, keyParallelism)
	}
}

// recordingSink replaces a sink of an instrumented program.
type recordingSink struct {
	subtask *instrument.Subtask
	uid     string
}

func (r recordingSink) newWriter(s *Setup) any {
	return &recordingWriter{r.subtask.NewRecorder(r.uid, s)}
}

type recordingWriter struct{ recorder *instrument.Recorder }

// UnwrapConnector gives the runtime the hooks of the recorder.
func (w *recordingWriter) UnwrapConnector() any { return w.recorder }

func (w *recordingWriter) write(pointer any) error { return w.recorder.Record(pointer) }
