#!/usr/bin/env bash
# Compares Weir with another engine on one machine, in turn, and prints the ratio of their rates for each round.
#   TIMELY=path/of/program OLD=path/of/older/bench bench/pair.sh [ROUNDS] [COMPARISON…]
# The comparisons are listed at the end; those with Flink need neither variable. The engines never run at the
# same time: a cluster is idle while the other engine runs. The first Flink run of each workload is not counted.
# PERCENT scales the number of records of the comparisons nexmark, sql-*, view, cold and *-wide.
# MINI_BATCH is the number of rows in Flink's mini-batches in view; 0 turns them off.
set -euo pipefail
rounds=${1:-3}; shift || true
comparisons=${*:-count-heap count-pebble words latency}
comparisons=${comparisons//nexmark/sql-q3 sql-q4 sql-q5 sql-q7 sql-q8 sql-q9 sql-q11}
comparisons=" $comparisons "
comparisons=${comparisons// cold / cold-updates-10 cold-uuids-10 cold-updates-50 cold-uuids-50 }
percent=${PERCENT:-100}
[[ $rounds =~ ^[1-9][0-9]*$ && $percent =~ ^[1-9][0-9]*$ ]] || { sed -n '2,7s/^# //p' "$0" >&2; exit 2; }
here=$(cd "$(dirname "$0")/.." && pwd)
bench=${BENCH:-$here/bin/bench}
weir=${WEIR:-$here/bin/weir}
[ -x "$bench" ] || { echo "build it first: make bench, or go build -o bin/bench ./bench" >&2; exit 1; }

# The engines. Each prints the closing line of a workload.
one_process() { "$bench" --parallelism 2 --workload "$@"; }
old() { "${OLD:?set it to a build of ./bench}" --parallelism 2 --workload "$@"; }
cluster() { "$weir" run -m 127.0.0.1:18181 -p 2 "$bench" -- --workload "$@" 2>&1 | grep -o 'workload=.*' | tail -n 1; }
timely() { "${TIMELY:?set it to the path of count in timely dataflow}" "$@" 2; }
flink() { flinkctl run bench.Main --workload "$@" | grep '^workload='; }
flinkctl() { bash "${FLINKCTL:-$here/bench/flink/flinkctl}" "$@"; }

running='' daemons=() folder=''
stop_clusters() {
  [ -z "$running" ] || flinkctl stop
  [ ${#daemons[@]} = 0 ] || { kill "${daemons[@]}" || true; wait; rm -rf "$folder"; }
  running='' daemons=()
}
trap stop_clusters EXIT

# clusters TASKMANAGERS SLOTS [MEMORY] starts Flink with that many TaskManagers and, with MEMORY, a cluster of Weir, unless they run already.
clusters() {
  [ "$running" != "$*" ] || return 0
  stop_clusters
  flinkctl install
  flinkctl start "$1" "$2"
  running=$*
  [ $# = 3 ] || return 0
  folder=$(mktemp -d)
  "$weir" jobmanager --tls none --rest 127.0.0.1:18181 --rpc 127.0.0.1:16181 --data "$folder/jm" 2>"$folder/jm.log" &
  daemons+=($!)
  # A TaskManager can't see the unix sockets in the folders of the others, so that records go by TCP.
  # shellcheck disable=SC2016
  local hide='for other in "${0%/*}"/tm*/; do [ "$other" = "$0/" ] || mount -t tmpfs none "$other" || exit; done; exec "$@"'
  for i in $(seq "$1"); do mkdir "$folder/tm$i"; done
  for i in $(seq "$1"); do
    unshare --map-root-user --mount sh -c "$hide" "$folder/tm$i" "$weir" taskmanager --tls none --jobmanager 127.0.0.1:16181 \
      --metrics "127.0.0.1:$((18181 + i))" --slots "$2" --data "$folder/tm$i" -D "taskmanager.memory.process.size=$3" 2>"$folder/tm$i.log" &
    daemons+=($!)
  done
  for _ in $(seq 100); do
    curl -s 127.0.0.1:18181/overview | grep -q "\"slots-total\": *$(($1 * $2))" && return
    sleep 0.3
  done
  echo "the cluster of Weir has not started:" >&2; tail "$folder"/*.log >&2; exit 1
}

field() { sed -n "s/.* $1=\([0-9a-f.]*\).*/\1/p" <<<"$2"; }

# agree LINE LINE exits if two runs with equal numbers of records have different results.
agree() {
  [ "$(field n "$1")" = "$(field n "$2")" ] || return 0
  [ "$(field results "$1") $(field checksum "$1")" = "$(field results "$2") $(field checksum "$2")" ] ||
    { echo "the results differ" >&2; exit 1; }
}

# pair THEIRS OURS [CHECK] runs two commands in turn, and sets median. If OURS has more records than THEIRS, CHECK is a
# run of Weir with as many, which is not counted.
pair() {
  local theirs ours check='' ratios=()
  if [[ $1 = flink* ]]; then theirs=$(${WARM_UP:-$1}); echo "warm-up $theirs"; fi
  if [ $# = 3 ]; then check=$($3); echo "check $check"; fi
  for _ in $(seq "$rounds"); do
    theirs=$($1); echo "${1%% *} $theirs"
    ours=$($2); echo "weir $ours"
    agree "$theirs" "${check:-$ours}"
    ratios+=("$(awk -v a="$(field rate "$ours")" -v b="$(field rate "$theirs")" 'BEGIN { if (b > 0) printf "%.2f", a / b; else print "-" }')")
  done
  median=$(printf '%s\n' "${ratios[@]}" | sort -n | sed -n "$(((rounds + 1) / 2))p")
  echo "ratios $name: ${ratios[*]}  median $median"
}

# on_heap WORKLOAD FLINK_RECORDS WEIR_RECORDS ARGS… compares one process of Weir with one TaskManager of Flink.
on_heap() {
  clusters 1 2
  pair "flink $1 --n $2 --backend hashmap ${*:4}" "one_process $1 --n $3 --backend heap ${*:4}"
}

# on_pebble is like on_heap with a checkpoint each second, and with Weir's default backend. Flink keeps its faster one.
on_pebble() {
  clusters 1 2
  pair "flink $1 --n $2 --backend hashmap --checkpoint-ms 1000 ${*:4}" "one_process $1 --n $3 --backend pebble --checkpoint-ms 1000 ${*:4}"
}

# over_tcp ARGS… compares two TaskManagers of each.
over_tcp() {
  clusters 2 1 2g
  pair "flink $* --backend hashmap" "cluster $* --backend heap"
}

# checked ENGINE FLINK_RECORDS WEIR_RECORDS ARGS… is like on_pebble, and also compares the results.
checked() {
  local args="${*:4} --checkpoint-ms 1000 --n" theirs=$(($2 * percent / 100)) ours=$(($3 * percent / 100))
  pair "flink $args $theirs --backend hashmap" "$1 $args $ours --backend pebble" "$1 $args $theirs --backend pebble"
}

# wide FLINK_RECORDS WEIR_RECORDS ARGS… compares four TaskManagers of each, at parallelism 32.
wide() {
  TM_MEM=3g TM_MANAGED=0 clusters 4 8 2g # The backend hashmap needs no managed memory.
  checked cluster "$@" --parallelism 32
}

# sql FLINK_RECORDS WEIR_RECORDS compares a query of NEXMark with Flink SQL.
sql_medians=()
sql() {
  clusters 1 2
  checked one_process "$@" nexmark --query "${name#sql-}"
  sql_medians+=("$median")
}

# cold WORKLOAD RECORDS KEYS compares state beyond memory. RocksDB alone gets the 64 MiB that Weir has for its whole worker.
# Its filters are partitioned, or each miss of the cache would read a whole one. Its write buffers are small, because
# with the default size the first block of a memtable's arena nearly fills a slot's share, and causes early flushes.
cold() {
  FLINK_EXTRA='taskmanager.memory.managed.size: 64m
state.backend.rocksdb.use-bloom-filter: true
state.backend.rocksdb.memory.partitioned-index-filters: true
state.backend.rocksdb.writebuffer.size: 8m
state.backend.rocksdb.compaction.level.use-dynamic-size: true' TM_MEM=2g clusters 1 2 64m
  local args="$1 --keys $(($3 * percent / 100)) --checkpoint-ms 10000 --n" records=$(($2 * percent / 100))
  WARM_UP="flink $args $((records < 500000 ? records : 500000)) --backend rocksdb" \
    pair "flink $args $records --backend rocksdb" "cluster $args $records --backend pebble"
}

count="count --n 50000000 --backend heap --keys"
for name in $comparisons; do
  echo "== $name"
  case $name in
    count-heap) on_heap count 20000000 100000000 --keys 1000000 --checkpoint-ms 1000 ;;
    count-pebble) clusters 1 2
      pair "flink count --n 5000000 --keys 1000000 --backend rocksdb --checkpoint-ms 1000" \
        "one_process count --n 20000000 --keys 1000000 --backend pebble --checkpoint-ms 1000" ;;
    words) on_pebble words 2000000 10000000 --keys 10000 ;;
    maps) on_pebble maps 5000000 20000000 --keys 100000 ;;
    tumbling) on_heap tumbling 10000000 50000000 --keys 10000 ;;
    sliding) on_heap sliding 5000000 30000000 --keys 10000 ;;
    session | join) on_heap "$name" 1000000 5000000 --keys 10000 ;;
    latency) on_heap latency 2500000 2500000 --keys 100000 --rate 100000 --checkpoint-ms 1000 ;;
    count-tcp) over_tcp count --n 20000000 --keys 1000000 ;;
    words-tcp) over_tcp words --n 2000000 --keys 10000 ;;
    count-wide) wide 6000000 20000000 count --keys 1000000 ;;
    words-wide) wide 1200000 3000000 words --keys 10000 ;;
    sql-q3) sql 40000000 40000000 ;;
    sql-q4) sql 5000000 8000000 ;;
    sql-q5) sql 14000000 16000000 ;;
    sql-q7) sql 30000000 45000000 ;;
    sql-q8) sql 45000000 45000000 ;;
    sql-q9) sql 3500000 6000000 ;;
    sql-q11) sql 7000000 15000000 ;;
    view | view-sums) clusters 1 2 # Both get the same changes, because a longer run would have a smaller share of load.
      view="view --n $((20000 * percent)) --keys $((100 * percent)) --checkpoint-ms 1000 --backend"
      pair "flink $view hashmap --mini-batch ${MINI_BATCH:-5000} --sales $([ "$name" = view ] && echo 1 || echo 0)" "one_process $view pebble" ;;
    cold-updates-10) cold updates 5200000 1300000 ;; # A key and its row have 520 bytes.
    cold-updates-50) cold updates 13000000 6500000 ;;
    cold-uuids-10) cold uuids 20000000 18000000 ;; # A key and its value have 37 bytes.
    cold-uuids-50) cold uuids 111111200 100000080 ;;
    timely) pair "timely 50000000 1000000" "one_process $count 1000000 --checkpoint-ms 1000" ;;
    timely-pebble) pair "timely 50000000 1000000" "one_process ${count/heap/pebble} 1000000 --checkpoint-ms 1000" ;;
    timely-100) pair "timely 200000000 100" "one_process count --n 200000000 --keys 100 --backend pebble --checkpoint-ms 1000" ;;
    timely-10m) pair "timely 50000000 10000000" "one_process $count 10000000" ;;
    checkpoints) pair "one_process $count 1000000" "one_process $count 1000000 --checkpoint-ms 1000" ;;
    q[0-9]*) query="nexmark --query $name --n 5000000 --backend pebble --checkpoint-ms 1000"
      pair "old $query" "one_process $query" ;;
    *) echo "there is no comparison $name; the end of $0 lists them" >&2; exit 2 ;;
  esac
done
[ ${#sql_medians[@]} -lt 2 ] || printf '%s\n' "${sql_medians[@]}" |
  awk '{ sum += log($1) } END { printf "geometric mean of the medians of %d queries: %.2f\n", NR, exp(sum / NR) }'
