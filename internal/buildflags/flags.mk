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
# messages, credentials and errors: no record goes through them.
NOT_INLINED_LIBRARIES := google.golang.org/grpc/... go.etcd.io/... go.opentelemetry.io/... go.uber.org/zap/... go.yaml.in/... github.com/grpc-ecosystem/... github.com/aws/... github.com/colinmarc/... github.com/jcmturner/... github.com/prometheus/... github.com/getsentry/... github.com/gogo/... github.com/cockroachdb/errors/... github.com/cockroachdb/redact/... github.com/spf13/...
NOT_INLINED_WEIR := client/... cmd/... compat coordinator/... jobmanager/... proto/... taskmanager taskmanager/worker internal/config internal/minicluster internal/demo internal/yarn
# With GOGC=400 the compiler collects garbage less often: large packages take a fifth less processor time
# and up to 100 MB more memory.
BUILD_ENV := CGO_ENABLED=0 GOGC=400
