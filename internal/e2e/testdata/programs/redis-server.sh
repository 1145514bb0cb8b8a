# BGSAVE while clients write: the file has the data of the moment at which it began.
serve() {
	redis-server --port 0 --unixsocket socket --save '' --enable-debug-command yes --logfile log &
	until [ "$(ask ping 2>/dev/null)" = PONG ]; do sleep 0.02; done
}
ask() { redis-cli -s socket "$@"; }
serve
ask debug populate 3000 key 7000 >/dev/null
echo ready
cat
redis-benchmark -s socket -t set -n 1000 -r 100000 -q >/dev/null
before=$(ask debug digest)
ask config set rdb-key-save-delay 20 >/dev/null
ask bgsave >/dev/null
ask eval "for i = 0, 2999, 3 do redis.call('setrange', 'key:' .. i, 100, 'changed') end" 0 >/dev/null
until [[ $(ask info persistence) == *rdb_bgsave_in_progress:0* ]]; do sleep 0.02; done
[ "$(ask debug digest)" != "$before" ]
ask shutdown nosave
wait $!
serve
[ "$(ask debug digest)" = "$before" ]
ask shutdown nosave
wait $!
echo "done"
