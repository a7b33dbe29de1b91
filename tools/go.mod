module github.com/weirstream/weir/tools

go 1.27.0

toolchain go1.27.3

require (
	github.com/bufbuild/protocompile v0.14.1
	github.com/evanw/esbuild v0.28.2
	golang.org/x/tools v0.51.0
	google.golang.org/protobuf v1.36.12
	honnef.co/go/tools v0.8.2
)

require (
	github.com/BurntSushi/toml v1.4.1-0.20240526193622-a339e1f7089c // indirect
	golang.org/x/exp/typeparams v0.0.0-20231108232855-2478ac86f678 // indirect
	golang.org/x/mod v0.41.0 // indirect
	golang.org/x/sync v0.23.0 // indirect
	golang.org/x/sys v0.48.0 // indirect
	golang.org/x/text v0.42.0 // indirect
	google.golang.org/grpc/cmd/protoc-gen-go-grpc v1.6.0 // indirect
)

tool (
	github.com/weirstream/weir/tools/pagebuild
	github.com/weirstream/weir/tools/protogen
	github.com/weirstream/weir/tools/typecheck
	github.com/weirstream/weir/tools/vettool
	google.golang.org/grpc/cmd/protoc-gen-go-grpc
	google.golang.org/protobuf/cmd/protoc-gen-go
)
