# The one place for Weir's version and build flags. Make includes this file; Go code
# reads it through package buildflags. Lines are NAME := value, nothing else.
VERSION := 0.1.0-dev
BUILD_FLAGS := -trimpath
# Without this tag gRPC links templates, for traces of requests. Templates call methods by name, so the
# linker would keep all methods, and a job program would be a fifth larger.
BUILD_TAGS := grpcnotrace
LDFLAGS := -s -w
# The linker drops the data for debuggers (-w), so the compiler need not make it.
GCFLAGS := -dwarf=false
# Packages that are compiled without inlining, which takes a third less time and makes less code. They handle control
# messages, credentials, errors, or whole files and buffers, but no single records.
NOT_INLINED_LIBRARIES := crypto/x509/... encoding/asn1 encoding/xml net/http/... golang.org/x/net/... google.golang.org/protobuf/internal/filedesc google.golang.org/protobuf/reflect/protodesc google.golang.org/protobuf/types/descriptorpb google.golang.org/grpc/... go.etcd.io/... go.opentelemetry.io/... go.uber.org/zap/... go.yaml.in/... github.com/grpc-ecosystem/... github.com/aws/... github.com/colinmarc/... github.com/jcmturner/... github.com/prometheus/... github.com/getsentry/... github.com/gogo/... github.com/cockroachdb/errors/... github.com/cockroachdb/redact/... github.com/spf13/... github.com/cockroachdb/pebble/v2/objstorage/... github.com/cockroachdb/pebble/v2/vfs/... github.com/cockroachdb/pebble/v2/record github.com/cockroachdb/pebble/v2/internal/cache github.com/cockroachdb/pebble/v2/internal/keyspan github.com/cockroachdb/pebble/v2/internal/rangekey github.com/cockroachdb/pebble/v2/sstable/blob github.com/cockroachdb/pebble/v2/sstable/valblk github.com/cockroachdb/swiss google.golang.org/protobuf/encoding/protojson google.golang.org/protobuf/encoding/prototext crypto/tls runtime/pprof
NOT_INLINED_WEIR := client/... cmd/... compat coordinator/... jobmanager/... proto/... taskmanager taskmanager/worker internal/config internal/minicluster internal/demo internal/yarn savepoint statebackend/objstore/... internal/identity internal/ask internal/exit
# With GOGC=400 the compiler collects garbage less often: large packages take a fifth less processor time
# and up to 100 MB more memory.
BUILD_ENV := CGO_ENABLED=0 GOGC=400
