# An import, then packing with threads.
git init -q -b main .
{
	for i in $(seq 12); do
		printf 'commit refs/heads/main\ncommitter A <a@example.org> %d +0000\ndata 0\nM 644 inline numbers\ndata <<END\n' "$i"
		seq "$i" $((i < 12 ? 20000 : 1300000))
		printf 'END\n\n'
	done
	printf 'progress ready\n\n'
	cat
} | git fast-import --quiet | sed -u 's/^progress //'
git -c pack.threads=2 -c core.bigFileThreshold=1m gc -q --aggressive
git fsck --strict --no-progress
[ "$(git show main~7:numbers | cksum)" = "$(seq 5 20000 | cksum)" ]
echo "done"
