// Package metapb is what Weir keeps on disk and in etcd, as protobuf messages:
// plans, checkpoint metadata and the records of the high-availability store. It
// carries no RPC. Conversions live in the packages that own the meaning.
//
// Generated from meta.proto by `make proto`; formats are versioned, fields are
// never renumbered or reused.
//
// format.go is the file format of _metadata: a CheckpointMetadata in a frame that finds every truncation and every
// flipped bit. EncodeMetadata and DecodeMetadata refuse the same things (validate.go): names that leave the
// checkpoint's folder, an operator or state twice, key-group ranges that overlap or are inverted, a version that
// this program does not know. Whether the objects exist and have their digests is found out when they are opened.
// Allocation is bounded by the length of the input. I3, I15 and I20 rest on it.
//
// This package is not for import.
package metapb
