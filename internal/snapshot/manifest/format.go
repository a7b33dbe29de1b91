package manifest

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// NB: persisted for ever. A job's checkpoint folder has
//
//	_job/manifest-{n}      revision n of the manifest, from 1; the highest one holds
//	_job/program-{sha256}  the job's binary
//
// and a manifest is
//
//	offset  size  content
//	0       8     magic: "WEIRJOBM"
//	8       4     format version, big endian
//	12      n     metapb.Manifest, deterministic protobuf
//	12+n    32    SHA-256 of everything before it
const (
	// Prefix begins the names of all objects of this package.
	Prefix         = "_job/"
	revisionPrefix = Prefix + "manifest-"
	programPrefix  = Prefix + "program-"

	magic      = "WEIRJOBM"
	version    = 1
	headerSize = len(magic) + 4
	maxSize    = 64 << 20
)

// ErrUnreadable is wrapped by the errors for a manifest that is damaged or of a newer version.
var ErrUnreadable = errors.New("unreadable manifest")

// ProgramName returns the name of the binary with the given SHA-256 in a job's checkpoint folder.
func ProgramName(sum []byte) string { return fmt.Sprintf("%s%x", programPrefix, sum) }

func revisionName(n uint64) string { return revisionPrefix + strconv.FormatUint(n, 10) }

func revisionOf(name string) (uint64, bool) {
	number, ok := strings.CutPrefix(name, revisionPrefix)
	n, err := strconv.ParseUint(number, 10, 63)
	return n, ok && err == nil && name == revisionName(n)
}

func encode(m *metapb.Manifest) ([]byte, error) {
	b, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(binary.BigEndian.AppendUint32([]byte(magic), version), m)
	sum := sha256.Sum256(b)
	return append(b, sum[:]...), err
}

func decode(file []byte) (*metapb.Manifest, error) {
	if len(file) < headerSize+sha256.Size || string(file[:len(magic)]) != magic {
		return nil, fmt.Errorf("%w: it is truncated, or not Weir's", ErrUnreadable)
	}
	body := file[:len(file)-sha256.Size]
	if sum := sha256.Sum256(body); !bytes.Equal(sum[:], file[len(body):]) {
		return nil, fmt.Errorf("%w: it does not match its digest", ErrUnreadable)
	}
	if v := binary.BigEndian.Uint32(body[len(magic):]); v != version {
		return nil, fmt.Errorf("%w: it has format version %d, and this program reads %d", ErrUnreadable, v, version)
	}
	m := new(metapb.Manifest)
	err := proto.Unmarshal(body[headerSize:], m)
	if err == nil {
		err = errors.Join(job.ID(m.Job.GetJobId()).Validate(), job.ID(m.Lineage).Validate())
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	return m, nil
}
