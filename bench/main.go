// Command bench is a job that runs the measured workloads. Started by hand it runs in one
// process; `weir run` runs the same job on a cluster:
//
//	go run ./bench --workload count --n 20000000 --keys 1000000 --backend heap --checkpoint-ms 1000
//	weir run ./bench -- --workload words
//
// The last line that it prints contains the number of results and their checksum. They
// depend only on workload, n and keys, not on parallelism, backend or failures.
//
//	workload=count n=20000000 ms=25863 rate=773305/s results=20000000 checksum=797ebb8d892a5b3b
//
// Records are numbered i = 0 … n−1; mix is splitmix64's output function.
//
//	count    keys mix(i) mod K. A result is the running count c of a key, emitted for each
//	         record; its checksum is mix(key·1000003 + c). --pad P: a second state of P
//	         bytes is rewritten with each record. --sink-rate R: the sink accepts R results
//	         a second, so the job is backpressured all the time
//	words    sentences of 8 words, word j = "w" + decimal(mix(8i+j) mod K). They are split and
//	         counted by word; the checksum of a result is mix(word number·1000003 + c)
//	maps     string keys with a long common beginning, each with a map of ten items. Record i
//	         counts item (mix(i)>>40) mod 10 of key mix(i) mod K; the checksum of a result is
//	         mix(key·1000003 + item·31 + c)
//	updates  like count, but the count is in a row of 512 bytes that each record reads and
//	         rewrites, and an even record has the key i/2·2654435761 mod K
//	uuids    the first record of each UUID. Record i has number u = i−⌊i/10⌋, but each tenth
//	         repeats mix(i) mod u. The UUID is the text of mix(u) and mix(^u); the checksum
//	         of a result is mix(u)
//	tumbling, sliding, session
//	         counts by key and window: of 1 s, of 10 s every 1 s, of sessions with a gap of
//	         8 ms. Record i has event time ⌊i/1000⌋ ms. See windows.go
//	join     pairs of records of two streams with the same key, mix(i) mod K and mix(^i) mod K,
//	         and times at most 2 ms apart; the checksum of a pair is mix(31·left i + right i)
//	timers   an event-time timer for each of n records, with key mix(i) mod K. All of them
//	         fire when n/10 further records arrive. The checksum of a timer is
//	         mix(key·1000003 + time); rss is the highest memory use of the process of each
//	         sink, in MiB
//	view     revenue by country, from n changes of K customers, their orders and the lines of
//	         these. The results are the view's last rows. See view.go
//	nexmark  one of the NEXMark queries, --query q0 … q9, q11, q12 or q13, on the events of an
//	         auction house; see package nexmark
//	latency  count at a fixed rate. It measures how long records take from their creation to
//	         the sink, without the first 5 s
//
// Read workload.go first.
package main

import (
	"github.com/weirstream/weir"
)

func main() { weir.Main(build) }
