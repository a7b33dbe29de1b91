# The one place for Weir's version and build flags. Make includes this file; Go code
# reads it through package buildflags. Lines are NAME := value, nothing else.
VERSION := 0.6.0
BUILD_FLAGS := -trimpath
# Without grpcnotrace gRPC links templates, for traces of requests. Templates call methods by name, so
# the linker would keep all methods, and a job program would be a fifth larger.
# With disable_grpc_modules Google's SDK leaves out 145 packages for a gRPC API that Weir does not use.
BUILD_TAGS := grpcnotrace,disable_grpc_modules
LDFLAGS := -s -w
# The linker drops the data for debuggers (-w), so the compiler need not make it.
GCFLAGS := -dwarf=false
# With GOGC=400 the compiler collects garbage less often: large packages take a fifth less CPU time
# and up to 100 MB more memory.
BUILD_ENV := CGO_ENABLED=0 GOGC=400
