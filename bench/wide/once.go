package main

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/weirstream/weir"
)

// once declares the stage of --once, which looks each record's key up, and stores it if it is new.
// It passes nothing on.
func once(s *weir.Stream[record], kind string) (*weir.Stream[record], error) {
	var key func(record) string
	switch kind {
	case "uuids":
		key = func(r record) string {
			high, low := mix(r.Key), mix(^r.Key)
			return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", high>>32, uint16(high>>16), uint16(high), low>>48, low<<16>>16)
		}
	case "rows":
		key = func(r record) string { return fmt.Sprint(r.Key) }
	case "documents":
		key = func(r record) string { return fmt.Sprint(r.Key % 500) }
	default:
		return nil, fmt.Errorf("%w: --once is uuids, rows or documents, not %q", weir.ErrUsage, kind)
	}
	return s.KeyBy(key).Process("once", func(s *weir.Setup) *onceStage {
		switch kind {
		case "documents":
			return &onceStage{documents: s.Map[string, []byte](kind), content: make([]byte, 3800)}
		case "rows":
			return &onceStage{value: s.Value[[]byte](kind), content: make([]byte, 200)}
		}
		return &onceStage{value: s.Value[[]byte](kind)}
	}), nil
}

// onceStage has either documents or value.
type onceStage struct {
	documents *weir.Map[string, []byte]
	value     *weir.Value[[]byte]
	content   []byte
}

// addressPrefix makes the keys of documents long, and with them the indexes.
var addressPrefix = strings.Repeat("/catalogue", 18)

func (s *onceStage) Process(_ *weir.Ctx[string], r record, _ *weir.Collector[record]) error {
	if s.documents != nil {
		address := fmt.Sprint(addressPrefix, r.Key)
		if _, had := s.documents.Get(address); !had {
			s.documents.Set(address, randomize(s.content, r.N))
		}
	} else if _, had := s.value.Get(); !had {
		s.value.Set(randomize(s.content, r.N))
	}
	counters.stored.Add(1)
	return nil
}

// randomize fills b, whose length is a multiple of 8, with bytes that do not compress.
func randomize(b []byte, seed uint64) []byte {
	for i := 0; i < len(b); i += 8 {
		seed = mix(seed)
		binary.LittleEndian.PutUint64(b[i:], seed)
	}
	return b
}
