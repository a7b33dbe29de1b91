#!/usr/bin/env bash
# Runs the jobs of this folder in turn with another engine, compares the results, and prints a table.
#   bench/orders/compare.sh [ROUNDS [JOB/FORMAT|flink]…]
# It needs DuckDB's command line program, duckdb. The row flink needs what bench/flink/flinkctl needs.
# The input (3 GB) is written to the folder DATA, unless it is there; ORDERS is its number of orders.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
rounds=${1:-3}; shift || true
rows=${*:-$(echo {{customers,minutes}-narrow,customers,minutes,copy}/{jsonl,csv,parquet} customers/nested flink)}
data=$(realpath -m "${DATA:-$here/../../bin/orders-data}")
n=${ORDERS:-6000000}
[[ $rounds =~ ^[1-9][0-9]*$ && $n =~ ^[1-9][0-9]*$ ]] || { sed -n '2,5s/^# //p' "$0" >&2; exit 2; }
for row in $rows; do
  [[ $row =~ ^(((customers|minutes)(-narrow)?|copy)/(jsonl|csv|parquet)|customers/nested|flink)$ ]] ||
    { echo "there is no row $row: bench/README.md lists the jobs and formats" >&2; exit 2; }
done
command -v duckdb >/dev/null || { echo "duckdb is not in PATH: install it, for example with pip install duckdb-cli" >&2; exit 1; }
FLINKCTL=$(realpath "${FLINKCTL:-$here/../flink/flinkctl}")
flinkctl() { bash "$FLINKCTL" "$@"; }

mkdir -p "$data/$n"
work=$(mktemp -d "$data/work-XXXXXX") flink_runs=''
trap '[ -z "$flink_runs" ] || flinkctl stop; rm -rf "$work"' EXIT
if [ -n "${JOB_BINARY:-}" ]; then cp "$JOB_BINARY" "$work/orders"; else go -C "$here" build -o "$work/orders" .; fi
if [ ! -e "$data/$n/complete" ]; then
  (cd "$data/$n" && duckdb -bail -cmd "set variable n = $n" <"$here/make.sql" && touch complete)
fi
cd "$work"
ln -s "$data/$n" in

sql() { duckdb -bail -noheader -list -cmd "set timezone = 'UTC'; set threads = 2" "$@"; }

flat="{id: 'varchar', customer: 'varchar', country: 'varchar', cents: 'bigint', 'at': 'timestamp', channel: 'varchar',
  agent: 'varchar', gift: 'boolean'}"
nested="{id: 'varchar', 'at': 'timestamp', cents: 'bigint', coupon: 'varchar', note: 'varchar', tags: 'varchar[]',
  customer: 'struct(id varchar, name varchar, address struct(city varchar, lat double, lon double))',
  items: 'struct(sku varchar, quantity bigint, price double)[]'}"

# query JOB FORMAT prints the job in SQL. In the narrow jobs, both engines read only the fields that they use.
# In the others Weir decodes every field, so the query computes a maximum of each column to read it too.
query() {
  local from others=', max(id), max(customer), max(country), max("at"), max(channel), max(agent), max(gift)'
  [[ $1 != *-narrow ]] || others=''
  case $2 in
    jsonl) from="read_json('in/orders.jsonl', columns = $flat)" ;;
    csv) from="read_csv('in/orders.csv', header = true, columns = $flat)" ;;
    parquet) from="'in/orders.parquet'" ;;
    nested) from="read_json('in/orders.nested', format = 'newline_delimited', columns = $nested)" ;;
  esac
  case $1/$2 in
    customers/nested) echo "select customer.id as key, sum(cents) as cents, max(id), max(\"at\"), max(coupon), max(note),
      max(len(tags)), max(customer.address.lat), max(len(items)) from $from group by 1" ;;
    customers*) echo "select customer as key, sum(cents) as cents $others from $from group by 1" ;;
    minutes*) echo "select country as key, sum(cents) as cents $others from $from group by 1, epoch_ms(\"at\") // 60000" ;;
    copy/*) echo "from $from where not gift" ;;
  esac
}

# digest JOB FILES prints the number of results, their cents, and a hash of all their fields.
digest() {
  local columns="{key: 'varchar', cents: 'bigint'}"
  [ "$1" != copy ] || columns=$flat
  sql -c "select count(*), sum(cents), sum(hash(t)) from read_json('$2', format = 'newline_delimited', columns = $columns) t"
}

# The engines print their seconds: Weir of the whole process, DuckDB of the query, and Flink of the job.
weir() {
  rm -rf out; sync # The kernel must not write the results of an earlier run meanwhile.
  local TIMEFORMAT=%R
  { time ./orders -job "$1" -format "$2" -in "in/orders.$2" -out out >log 2>&1; } 2>&1 || { cat log >&2; return 1; }
}
duck() {
  rm -f out.json; sync
  sql -cmd '.timer on' -c "copy ($1) to 'out.json' (format json)" | awk '/real/ { s = $5 } END { print s }'
}
flink() {
  RUN_FLAGS="-C file://$work/classes/" flinkctl run Orders "$work/halves" 2>log >flink.out || { cat log >&2; return 1; }
  sed -n 's/^seconds=\([0-9.]*\) .*/\1/p' flink.out
}

start_flink() {
  [ -z "$flink_runs" ] || return 0
  flinkctl install >&2
  mkdir halves classes
  split -n l/2 in/orders.jsonl halves/ # Flink does not divide a text file.
  javac -nowarn -d classes -cp "${FLINK_WORK:-${XDG_CACHE_HOME:-$HOME/.cache}/weir-flink}/home/lib/*" "$here/Orders.java"
  flinkctl start 1 2 >&2
  flink_runs=yes
  flink >/dev/null # The first run warms the JVM up.
}

median() { printf '%s\n' "$@" | sort -g | sed -n "$((($# + 1) / 2))p"; }

echo "| job | format | against | Weir, s | other, s | ratio | ratios |"
echo "|---|---|---|---|---|---|---|"
for row in $rows; do
  job=${row%/*} format=${row#*/} other=DuckDB ours=() theirs=() ratios=()
  [ "$row" != flink ] || { job=customers format=jsonl other=Flink; start_flink; }
  select=$(query "$job" "$format")
  for _ in $(seq "$rounds"); do
    if [ $other = Flink ]; then t=$(flink); else t=$(duck "$select"); fi
    w=$(weir "$job" "$format")
    theirs+=("$t") ours+=("$w") ratios+=("$(awk -v t="$t" -v w="$w" 'BEGIN { printf "%.2f", t / w }')")
  done
  got=$(digest "$job" 'out/[!.]*')
  if [ $other = Flink ]; then
    got=${got%|*} want=$(sed -n 's/.* customers=\([0-9]*\) cents=\([0-9]*\)/\1|\2/p' flink.out)
  else
    want=$(digest "$job" out.json)
  fi
  [ "$got" = "$want" ] || { echo "$row: the results differ: Weir has $got, and $other $want" >&2; exit 1; }
  echo "| $job | $format | $other | $(median "${ours[@]}") | $(median "${theirs[@]}") | $(median "${ratios[@]}") | ${ratios[*]} |"
done
