#!/usr/bin/env bash
# Usage: join.sh BIN DIR ROWS [PREFIX...]
# Prints the seconds of a parallel hash join, with PostgreSQL from BIN started under PREFIX. DIR keeps the database between calls.
set -euo pipefail
bin=$1 data=$2/postgres-$3 rows=$3
shift 3
cd /
launch=(setpriv --pdeathsig QUIT)
if ((EUID == 0)); then
	# PostgreSQL does not run as root. The capability lets it reach DIR, the library and mapd's socket, which are private to root.
	launch+=(--reuid nobody --regid "$(id -g nobody)" --clear-groups --inh-caps +dac_override --ambient-caps +dac_override)
fi
sql() { "$bin/psql" -XAtq -v ON_ERROR_STOP=1 -h "$data" -p 5432 -U bench postgres "$@"; }
die() { echo "$*" >&2 && exit 1; }

[[ -d $data ]] || "${launch[@]}" "$bin/initdb" --no-sync --no-locale -A trust -U bench "$data" >/dev/null
"$@" "${launch[@]}" "$bin/postgres" -D "$data" -k "$data" -h '' -p 5432 -F -c autovacuum=off -c jit=off -c shared_buffers=512MB \
	-c work_mem=256MB -c dynamic_shared_memory_type=posix -c parallel_setup_cost=0 -c min_parallel_table_scan_size=0 >"$data.log" 2>&1 &
trap 'kill -INT $! && wait' EXIT
until sql -c '' 2>/dev/null; do
	kill -0 $! 2>/dev/null || die "PostgreSQL did not start: $(<"$data.log")"
	sleep 0.05
done
sql -c "set client_min_messages = warning" -c "create unlogged table if not exists t as select generate_series(1, $rows) id" -c "vacuum analyze t"

# EXPLAIN ANALYZE also warms the buffers.
query="select sum(a.id) from t a join t b on a.id = $rows + 1 - b.id"
plan=$(sql -c "explain (analyze, timing off) $query")
[[ $plan == *"Workers Launched: 2"*"Parallel Hash Join"* ]] || die "the plan is not a parallel hash join with two workers: $plan"
result=$(LC_ALL=C sql -c '\timing on' -c "$query")
[[ $result =~ ^$((rows * (rows + 1) / 2)).Time:\ ([0-9.]+) ]] || die "the join has a wrong result: $result"
if grep '^dmalloc:' "$data.log" >&2; then exit 1; fi
echo "${BASH_REMATCH[1]}e-3"
