package exchange

// The wire format of the data path, version 3. All integers are little endian. Both ends of a connection run the
// same binary, because the handshake compares its hash. So the version only makes the error clear when another
// program connects.
//
// # Handshake
//
// The accepting end sends first:
//
//	greeting  magic "weirdata" (8) · version u16 · nonce (32)
//	hello     magic (8) · version u16 · length u16 · body · MAC (32)      from the dialling end
//	  body    nonce (32) · incarnation u64 · binary hash (32) ·
//	          reserved (empty), job, from-worker, to-worker: each length u16 + bytes
//	response  status u8 · length u16 · reason (bytes) · MAC (32)
//
// MACs are HMAC-SHA-256 under the job's secret: of "hello" · greeting nonce · body
// in the hello, of "answer" · hello nonce · status in the response (zeros if the
// secret is not known). So neither end sends the secret, and neither message can be
// replayed. The statuses are those of type refusal.
//
// # Frame
//
//	 0  u32  length of the payload
//	 4  u8   kind
//	 5  u8   flags of a data frame: 1 hashes, 2 times, 32 ack, 64 traces, 128 origin
//	 6  u16  records of a data frame, 1 to 512; else 0
//	 8  u32  edge: index into the graph's edges
//	12  u32  from: subtask index of the producer
//	16  u32  to: subtask index of the consumer
//	20  u64  incarnation
//	28  u32  crc32c of bytes 0–27 and the payload
//	32       payload
//
// Payloads:
//
//	1 data    [hash u64 each] [time i64 each, ms] records (codec.Codec.AppendBatch)
//	          [trace of each record, the last first: bytes, their number u16; 0: as the record before]
//	          [origin: bytes, their number u16];
//	          at most 32 KiB unless it is a single record, then at most 64 MiB
//	2 event   kind u8 · barrier kind u8 · unaligned u8 · barrier flags u8 · checkpoint id u64 ·
//	          age i64 (ns) · time i64 (ms of event time) · alignment timeout i64 (ns) ·
//	          [origin: operator i32 · subtask i32 · number u64 · idle since i64 (ms) · reached i64]
//	3 credit  bytes u32 · records u32: the consumer grants as many more bytes, and has
//	          processed as many more records; a frame costs its header and payload,
//	          but at least 256 bytes. It is sent at the latest when a data frame
//	          with the flag ack has been processed.
//	          The first grant comes when the gate is attached. 512 KiB more
//	          than granted may be sent if a barrier that overtakes follows.
//	4 hint    want i32 · data (the rest), from the consumer; the latest counts
//	5 bye     nothing: the sender closes its fabric on purpose; no channel
//	6 ping    nothing: the sender is alive; no channel
//	7 depth   records u32: the channel may hold that many whatever its throughput;
//	          0: as many as its throughput allows. The latest counts
//
// Data and event frames run from producer to consumer, credit, hint and depth frames the
// other way; edge, from and to always name the channel as its producer sees it.

const (
	magic         = "weirdata"
	formatVersion = 3
	headerBytes   = 32
	eventBytes    = 36
	originBytes   = 32
	nonceBytes    = 32
	macBytes      = 32
	// maxHelloBytes is the size of the largest hello body, with four ids of maxIDBytes.
	maxHelloBytes = nonceBytes + 8 + 32 + 4*(2+maxIDBytes)
	maxIDBytes    = 256
	// maxRecordBytes is the largest encoded record that can be sent to another worker or stored in flight.
	// Source lines of 1.4 MB occur in practice; a record of 64 MiB is a mistake.
	maxRecordBytes = maxPiecePayload
)

// frameKind is the kind of a frame.
type frameKind uint8

// NB: on the wire; never renumber.
const (
	dataFrame   frameKind = 1
	eventFrame  frameKind = 2
	creditFrame frameKind = 3
	hintFrame   frameKind = 4
	byeFrame    frameKind = 5
	pingFrame   frameKind = 6
	depthFrame  frameKind = 7
)

// isUpstream reports whether frames of the kind run from the consumer to the producer.
func (k frameKind) isUpstream() bool { return k == creditFrame || k == hintFrame || k == depthFrame }

// Flags of a data frame: those of a piece, flagAck, flagTraces and flagOrigin. NB: on the wire; never renumber.
const (
	flagHashes = PieceHashes // 1
	flagTimes  = PieceTimes  // 2
	flagAck    = 32
	flagTraces = 64
	flagOrigin = 128

	maxOrigin = 500 // bytes
)
