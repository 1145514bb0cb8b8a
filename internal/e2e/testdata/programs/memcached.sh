# Four threads store values, and hand them back.
memcached -s socket -t 4 -u "$(id -un)" &
python3 "${0%.sh}.py"
kill $!
wait $!
echo "done"
